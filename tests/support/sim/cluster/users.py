"""Clients that write, read and watch ConfigMaps, and compare what they get with the store's record."""

import asyncio
import contextlib
import itertools

import aiohttp
import orjson

from kclient.api import Client
from kclient.errors import NotFound, Timeout, Unavailable
from kclient.informer import Informer
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import Obj, name_of
from tests.support.sim.cluster.parts import Part
from tests.support.sim.cluster.record import Record, Violation, require

OUTAGES = Timeout, Unavailable
WRITE_S = 1.5
KEPT = 3
"""How many ConfigMaps the writer keeps. It deletes the older ones."""
STALE_S = 18.0
"""How long an open watch may lack a change."""


def revision_of(obj: Obj) -> int:
    return int(obj['metadata']['resourceVersion'])


class Writer:
    """Creates and deletes ConfigMaps, and reads each new one at once from some API server."""

    def __init__(self, client: Client, readers: list[Client]) -> None:
        self._client = client
        self._readers = readers
        self.acknowledged: list[tuple[str, int]] = []

    async def run(self) -> None:
        for number in itertools.count():
            await asyncio.sleep(WRITE_S)
            with contextlib.suppress(*OUTAGES):
                await self._create(f'write-{number}')
            with contextlib.suppress(NotFound, *OUTAGES):
                await self._client.delete(CONFIGMAPS, f'write-{number - KEPT}', 'default')

    async def _create(self, name: str) -> None:
        made = await self._client.create(CONFIGMAPS, {'metadata': {'name': name, 'namespace': 'default'}})
        self.acknowledged.append((name, revision_of(made)))
        reader = self._client.env.rng.choice(self._readers)
        try:
            await reader.within(WRITE_S).get(CONFIGMAPS, name, 'default')
        except NotFound:
            raise Violation(f'a read at {reader.server} missed the acknowledged {name}') from None

    def check(self, record: Record) -> None:
        stored = {(name_of(change.obj), change.revision) for change in record.changes['configmaps']}
        lost = [write for write in self.acknowledged if write not in stored]
        require(not lost, f'acknowledged writes are lost: {lost}')


class Watcher:
    """Watches at one API server, and resumes where it was. After a 410 it lists, and begins a new span."""

    def __init__(self, client: Client, api: Part) -> None:
        self.api = api
        self._client = client
        self._spans: list[list[int]] = []
        """For each list, its revision and then those of the events that followed."""
        self._position = 0
        self._open_since: float | None = None

    async def run(self) -> None:
        while True:
            with contextlib.suppress(aiohttp.ClientError, *OUTAGES):
                if not self._position:
                    self._position = int((await self._client.list(CONFIGMAPS, 'default')).resource_version)
                    self._spans.append([self._position])
                await self._watch()
            self._open_since = None
            await asyncio.sleep(WRITE_S)  # so that the next watch begins in the server's history

    async def _watch(self) -> None:
        params = {
            'watch': 'true',
            'allowWatchBookmarks': 'true',
            'resourceVersion': str(self._position),
            'timeoutSeconds': self._client.env.rng.choice(('2', '5', '600')),
        }
        async with await self._client.request('GET', CONFIGMAPS.path('default'), params=params) as response:
            if response.status != 200:
                return
            self._open_since = self._client.env.clock.monotonic()
            async for line in response.content:
                event = orjson.loads(line)
                self._position = 0 if event['type'] == 'ERROR' else revision_of(event['object'])
                if event['type'] not in ('ERROR', 'BOOKMARK'):
                    self._spans[-1].append(self._position)

    def excuse(self) -> None:
        """Note that the server cannot reach this client now, and so cannot end the watch."""
        if self._open_since is not None:
            self._open_since = self._client.env.clock.monotonic()

    def check_current(self, record: Record) -> None:
        limit = self._client.env.clock.monotonic() - STALE_S
        if self._open_since is not None and self._open_since < limit:
            missing = [c for c in record.changes['configmaps'] if c.revision > self._position and c.at < limit]
            require(not missing, f'a watch at {self.api} has been stale and open for {STALE_S:g} s')

    def check_complete(self, record: Record) -> None:
        for start, *seen in self._spans:
            due = [change.revision for change in record.changes['configmaps'] if change.revision > start][: len(seen)]
            require(seen == due, f'a watch at {self.api} got the revisions {seen} instead of {due}')


class Mirror:
    """An informer, and the state that follows from the calls of its handler."""

    def __init__(self, client: Client) -> None:
        self.informer = Informer(client, CONFIGMAPS, namespace='default')
        self.informer.on_change(self._changed)
        self._revisions: dict[str, int] = {}

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        if new is None:
            del self._revisions[name_of(old)]
        else:
            self._revisions[name_of(new)] = revision_of(new)

    def differences(self, record: Record) -> list[str]:
        stored = {name: revision_of(obj) for name, obj in record.objects['configmaps'].items()}
        return [f'an informer is wrong about {name}' for name, _ in sorted(stored.items() ^ self._revisions.items())]
