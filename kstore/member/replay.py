"""When a member that has started may serve clients.

After a crash the tables lack the last writes, and the member applies them again from its log. Until then, a
serializable read would miss acknowledged writes, and a watch from now would report them as new.

The log does not record that its last batch was committed, so that batch needs a leader. etcd serves no client without
one. This member waits only briefly, because an operator needs its status most when there is no quorum.
"""

import asyncio

from kstore.replication.node import Node

LEADER_WAIT_S = 1.5
"""How long clients wait for a leader to confirm the end of the log. A leader redials a member within 0.5 s."""
POLL_S = 0.01


async def replayed(node: Node) -> None:
    """Wait until the log that the node has found is applied, or until the rest of it cannot be committed."""
    await node.started.wait()
    loop = asyncio.get_running_loop()
    log = node.log
    found = log.last
    committed = log.committed
    deadline = loop.time() + LEADER_WAIT_S
    while node.applied_index < min(found, log.last):  # a new leader may cut entries that were never committed
        commits_alone = node.is_leader and node.has_quorum(lambda i: i == node.config.id) and not node.writer.disk_full
        if node.applied_index >= committed and loop.time() >= deadline and not commits_alone:
            return
        await asyncio.sleep(POLL_S)
