"""Put, watch and hold a lease on a store of three members, while its leader is killed.

    python examples/store/leader_failover.py

The client finds the new leader and resumes the watch by itself, so nothing here handles the failure.
The program fails if its lease is lost.
"""

import asyncio
import sys

from kubeling.store import LocalStore, Session, StoreClient, WatchStream, prefix_end

TTL_S = 5
DEADLINE_S = 30
"""How long a call may take, also on a busy machine."""


async def print_until_deletion(watch: WatchStream) -> None:
    async for batch in watch:
        for event in batch.events:
            print(f'    watch: revision {event.kv.mod_revision}, {event.type} {event.kv.key.decode()}')
            if event.type == 'delete':
                return


async def hold_through_a_failover(store: LocalStore, client: StoreClient) -> bool:
    """Return whether the lease has lasted."""
    async with Session(client, TTL_S) as session:  # it renews the lease, and revokes it at the end
        await client.put(b'/lock', b'mine', lease=session.lease)
        await client.put(b'/before', b'1')

        leader = await store.leader()
        print(f'killing the leader, member {leader}')
        await store.kill(leader)
        await client.put(b'/after', b'2')
        print(f'the new leader is member {await store.leader()}')

        await asyncio.sleep(TTL_S + 1)
        keys = (await client.lease_ttl(session.lease)).keys
        print(f'after more than its TTL, the lease has the keys {keys}')
        return keys == [b'/lock']


async def main() -> bool:
    async with (
        LocalStore() as store,
        store.client(deadline_s=DEADLINE_S) as client,
        client.watch(b'/', prefix_end(b'/')) as watch,
        asyncio.TaskGroup() as tasks,
    ):
        tasks.create_task(print_until_deletion(watch))
        return await hold_through_a_failover(store, client)


if __name__ == '__main__' and not asyncio.run(main()):
    sys.exit('the lease was lost')
