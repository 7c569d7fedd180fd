"""Put, watch and hold a lease on a store of three members, while its leader is killed.

    python examples/store/leader_failover.py [PORT PORT PORT]

Each member is a process on 127.0.0.1, with its data in a temporary directory. The client finds the new leader and
resumes the watch by itself, so nothing here handles the failure.
"""

import asyncio
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from kcore import log
from kcore.env import Env
from kstore.client import StoreClient, WatchStream, prefix_end

HOST = '127.0.0.1'
PORTS = (7001, 7002, 7003)
TTL_S = 3
DEADLINE_S = 30
"""How long a call may take. The first one waits for the members to start."""


@contextmanager
def running_members(ports: list[int]) -> Iterator[dict[int, subprocess.Popen[bytes]]]:
    """Start a member on each port. They print only errors."""
    addresses = {member_id: f'{HOST}:{port}' for member_id, port in enumerate(ports, 1)}
    peers = ','.join(f'{member_id}={address}' for member_id, address in addresses.items())
    members = {}
    with tempfile.TemporaryDirectory() as data, ExitStack() as stack:
        for member_id, address in addresses.items():
            flags = [f'--id={member_id}', f'--data-dir={data}/{member_id}', f'--listen={address}', f'--peers={peers}']
            argv = [sys.executable, '-m', 'kstore', *flags, '--log-level=error']
            members[member_id] = stack.enter_context(subprocess.Popen(argv))  # noqa: S603 — our own program
            stack.callback(members[member_id].kill)
        yield members


async def keep_alive(client: StoreClient, lease: int) -> None:
    while await client.lease_keepalive(lease):  # noqa: ASYNC110 — the sleep paces the renewals
        await asyncio.sleep(TTL_S / 3)


async def print_until_deletion(watch: WatchStream) -> None:
    async for batch in watch:
        for event in batch.events:
            print(f'    watch: revision {event.kv.mod_revision}, {event.type} {event.kv.key.decode()}')
            if event.type == 'delete':
                return


async def main(ports: list[int]) -> None:
    client = StoreClient([(HOST, port) for port in ports], Env.real(), deadline_s=DEADLINE_S)
    with running_members(ports) as members:
        async with client, client.watch(b'/', prefix_end(b'/')) as watch, asyncio.TaskGroup() as tasks:
            tasks.create_task(print_until_deletion(watch))
            lease = await client.lease_grant(TTL_S)
            renewals = tasks.create_task(keep_alive(client, lease))
            await client.put(b'/lock', b'mine', lease=lease)
            await client.put(b'/before', b'1')

            leader = (await client.status())['leader']
            print(f'killing the leader, member {leader}')
            members[leader].send_signal(signal.SIGKILL)
            await client.put(b'/after', b'2')
            print(f'the new leader is member {(await client.status())["leader"]}')

            await asyncio.sleep(TTL_S + 1)
            held = await client.lease_ttl(lease)
            print(f'after more than its TTL, the lease still has the keys {held.keys}')
            renewals.cancel()
            print('without renewals, it expires')


if __name__ == '__main__':
    log.setup('example', level='error')
    asyncio.run(main([int(port) for port in sys.argv[1:] or PORTS]))
