"""A garbage collector with its informers and workers, on virtual time."""

import asyncio

import pytest
from structlog.testing import capture_logs

from kcontrol.controllers.gc import reconcile
from kcontrol.controllers.gc.reconcile import Collector
from kcore.features.choice import RELEASE_PATH
from kcore.meta.gvk import CONFIGMAPS, CRDS, EVENTS, NODES, SECRETS, Resource
from kcore.sim import World
from tests.support.kcontrol.memory_api import MemoryApi, reference, refusal

KITES = Resource('example.com', 'v1', 'kites', 'Kite')
HOLD = 'example.com/hold'
GONE = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'gone', 'uid': 'uid-gone'}


class Site(MemoryApi):
    """The server, with a collector that runs during a scenario."""

    def __init__(self):
        self.world = World(1)
        super().__init__(self.world.host('manager').env, CONFIGMAPS, SECRETS, NODES, EVENTS, CRDS, KITES)
        self.c = self.context()
        self.release = {'owners_corrected': True}
        """The record of the release, or the status code with which its read fails."""

    async def _json(self, method, path):
        assert (method, path) == ('GET', RELEASE_PATH)
        if isinstance(self.release, int):
            raise refusal(self.release)
        return self.release

    def play(self, scenario):
        async def main():
            async with asyncio.TaskGroup() as group:
                self.c.informers.start(group)
                group.create_task(Collector(self.c).run())
                await self.settle()
                await scenario()
                raise Finished

        try:
            with capture_logs() as logs:
                self.world.run(main())
        except* Finished:
            self.c.queue.close()
        assert [entry for entry in logs if entry.get('exc_info')] == [], 'a crash is only logged'

    async def settle(self, seconds=1):
        """Let virtual time pass, which it does only when every task waits."""
        await asyncio.sleep(seconds)

    def events(self):
        return [(call.args[0]['metadata']['name'], call.args[2]) for call in self.c.recorder.event.call_args_list]


class Finished(Exception):
    """Ends the tasks of a scenario that has passed."""


@pytest.fixture
def api(monkeypatch):
    site = Site()
    monkeypatch.setattr(reconcile, 'discover', site.discover)
    return site


def blocking(owner):
    return reference(owner, blockOwnerDeletion=True)
