"""A client whose member has lost the majority, in virtual time."""

import asyncio

import pytest

from kstore.errors import StoreError
from tests.support.sim.kstore.store_world import StoreWorld


def test_a_client_keeps_its_connection_until_another_member_can_serve_it() -> None:
    world = StoreWorld(2, members=3, faults=())

    async def main() -> None:
        survivor, *others = world.machines
        for machine in world.machines:
            world.start(machine)
        async with world.client() as client:
            await client.put(b'k', b'1')
            for machine in others:
                await world.kill(machine)
            await asyncio.sleep(5)
            before = set(survivor.member.connections)
            with pytest.raises(StoreError):
                await client.put(b'k', b'2')
            assert set(survivor.member.connections) == before != set()
        await world.kill(survivor)

    world.world.run(main())
