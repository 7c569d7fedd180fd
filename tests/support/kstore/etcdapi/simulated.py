"""Members with etcd's API on virtual time, for tests that wait, pause or partition."""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

from kcore.etcd.client import Client
from kstore.client import StoreClient
from kstore.etcdapi.passwords import Passwords
from kstore.member.member import Member
from tests.support.sim.kstore.store_world import PORT, Machine, StoreWorld


class Simulated(StoreWorld):
    async def boot(self) -> None:
        for machine in self.machines:
            machine.keep_entries = 10
            self.start(machine)
        await asyncio.sleep(3.0)

    @property
    def member(self) -> Member:
        """The leader."""
        return self.leader().member

    @property
    def follower(self) -> Machine:
        return next(machine for machine in self.machines if machine is not self.leader())

    async def etcd(self, machine: Machine | None = None) -> Client:
        """A client of one member; by default of the leader."""
        self.clients += 1
        env = self.world.host(f'client {self.clients}').env
        return await Client.connect(env, (machine or self.leader()).host.name, PORT)

    async def native(self) -> StoreClient:
        """A client of the store's own protocol."""
        client = self.client()
        await client.start()
        return client

    def isolate(self, machine: Machine) -> None:
        for other in self.machines:
            if other is not machine:
                self.world.net.cut(machine.host.name, other.host.name)


async def _without_a_thread(_: Passwords, _client: object, function: Callable[..., Any], *arguments: Any) -> Any:
    """Hash a password in the event loop, because virtual time does not wait for a thread."""
    return function(*arguments)


def simulated(members: int = 1, **options: Any) -> Callable[[Callable[..., Awaitable[None]]], Callable[..., None]]:
    """Turn a coroutine into a test. Its first argument is a running store whose members have these options."""

    def decorate(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
        @functools.wraps(test)
        def run(**fixtures: Any) -> None:
            store = Simulated(2, members=members, faults=())
            store.options = options
            store.world.net.delay_s = (0.0001, 0.001)

            async def main() -> None:
                await store.boot()
                async with asyncio.timeout(120.0):
                    await test(store, **fixtures)

            with mock.patch.object(Passwords, '_run', _without_a_thread):
                store.world.run(main())

        run.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[1:])
        return run

    return decorate
