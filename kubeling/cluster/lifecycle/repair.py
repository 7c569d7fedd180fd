"""`kctl cluster replace store-N`: a new member in the place of one whose data are damaged or lost.

A member that lost acknowledged data must not come back under its old id: it might vote twice, or miss what it helped to
commit. So its place gets a new Raft id and an empty directory: the others remove the old id, take the new one in as a
learner, send it a snapshot, and promote it once it has caught up. Every step looks at the present state first, so that
the command can be given again after any interruption.

Irreversible: the user's command removes a member by the status after a linearizable read. The leader refuses to lose
its quorum, and the data are kept. The same holds for the member of a removed machine.
"""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable

import psutil

from kcore.env import Env
from kstore.client import StoreClient
from kstore.errors import Refused, StoreError
from kubeling.cluster.directory import intact, supervisors
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.components import name_of
from kubeling.cluster.settings.layout import Layout, host_and_port

ASK_TIMEOUT_S = 10.0
CATCH_UP_TIMEOUT_S = 300.0
"""The time for a new member to catch up: enough for one machine to read and write a large store's snapshot."""
POLL_S = 0.1


async def replace_member(layout: Layout, who: str, env: Env, progress: Progress) -> str:
    """Replace a store member, and return a sentence for the user. Raises ClusterError."""
    number = _number(layout, who)
    if not supervisors.of(layout, env):
        raise ClusterError('the cluster does not run; start it first: the other members bring the new one up to date.')
    others = [layout.address('store', n) for n in range(1, layout.settings.stores + 1) if n != number]
    tls = ClusterPlan(layout, env).store_identity().client
    async with StoreClient(others, env, tls=tls, deadline_s=ASK_TIMEOUT_S) as client:
        try:
            await client.revision()
            before = layout.store_data(number)
            layout = await _exchange(client, layout, number, env)
            restart(layout, who, env)
            await progress.wait(f'{who} catches up', _promoted(client, layout, number), timeout_s=CATCH_UP_TIMEOUT_S)
        except StoreError as e:
            raise ClusterError(f'the other members cannot replace {who}: {e}') from e
        except TimeoutError as e:
            raise ClusterError(f'{who} did not catch up in time; see {layout.log(who)}, then give this again.') from e
    kept = f' What it had before is kept in {before}.' if before != layout.store_data(number) else ''
    return f'{who} is member {layout.member(number)} now.{kept}'


def _number(layout: Layout, who: str) -> int:
    if layout.settings.storage:
        raise ClusterError('this cluster uses an external store; manage its members with its own tools.')
    found = re.fullmatch(r'store-(\d+)', who)
    number = int(found[1]) if found else 0
    if not 1 <= number <= layout.settings.stores:
        names = ', '.join(name_of('store', n) for n in range(1, layout.settings.stores + 1))
        raise ClusterError(f'{who} is no member of the store; there are {names}.')
    if layout.settings.stores == 1:
        raise ClusterError(f'a store of one member has nobody to copy from; {intact.RESTORE}.')
    return number


async def _exchange(client: StoreClient, layout: Layout, number: int, env: Env) -> Layout:
    """Give the member a new id, add that as a learner and save it. Returns the new layout."""
    status = await client.status()
    voters = set(status['voters'])
    learners = set(status['learners'])
    mine = layout.member(number)
    if mine in voters or mine == number:  # else an earlier replacement was interrupted, and goes on
        with exclusive_lock(layout, env):
            layout = layout.with_member(number, 1 + max(*voters, *learners, *layout.members, layout.settings.stores))
            intact.mark_new(layout, number, env)
            layout.save(env)
    address = host_and_port(layout.address('store', number))
    for member in voters | learners:
        if status['members'][member] == address and member != layout.member(number):
            await agreed(client.member_remove, member)
    if layout.member(number) not in learners:
        await agreed(client.member_add, layout.member(number), address)
    return layout


async def agreed(change: Callable[..., Awaitable[None]], *words: int | str) -> None:
    """Retry a membership change. A leader refuses while it hands over before its removal, or makes another change."""
    try:
        async with asyncio.timeout(ASK_TIMEOUT_S):
            while True:
                try:
                    return await change(*words)
                except Refused as e:
                    refusal = e
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise refusal from None


def restart(layout: Layout, who: str, env: Env) -> None:
    """Kill a component if it runs, so that its supervisor starts it anew."""
    process = running_process(layout, who, env)
    if process is not None:
        with contextlib.suppress(psutil.Error):
            process.kill()


async def _promoted(client: StoreClient, layout: Layout, number: int) -> None:
    member = layout.member(number)
    while member not in (await client.status())['voters']:
        with contextlib.suppress(StoreError):  # refused while it has not caught up
            await client.member_promote(member)
        await asyncio.sleep(POLL_S)
