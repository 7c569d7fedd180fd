"""The clients of the API server in `scripts/chaos --kubernetes`, and what they were told."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, NoReturn, TypeVar

from kclient.api import Client
from kclient.errors import AlreadyExists, ApiError, Expired, NotFound
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NAMESPACES, PODS
from kcore.meta.objects import Obj, name_of
from scripts.chaos_runs.record import Record
from scripts.chaos_runs.store import HEAL_S

T = TypeVar('T')
NAMESPACE = 'chaos'
PAUSE_S = 0.3
"""The pause between two requests of one client."""


class Change(NamedTuple):
    """One write of a ConfigMap."""

    revision: int
    name: str
    deleted: bool = False


@dataclass
class Watch:
    """What a watch saw between a list and the next 410, however often it was resumed."""

    after: int
    through: int
    seen: list[Change] = field(default_factory=list)


class Churn:
    """Writers of ConfigMaps, a watcher of them, and a Deployment that keeps the controllers busy."""

    def __init__(self, client: Client, record: Record, until: asyncio.Event) -> None:
        self._client = client
        self._record = record
        self._until = until
        self.written: set[Change] = set()
        self.deleted: set[str] = set()
        self.watches: list[Watch] = []
        self.errors: list[str] = []
        self.stale_reads = self.rollouts = 0

    async def prepare(self) -> None:
        """Create the namespace, and wait until the controllers have put their ConfigMap into it."""
        await self._insist(lambda: self._client.create(NAMESPACES, {'metadata': {'name': NAMESPACE}}))
        await self._insist(lambda: self._client.get(CONFIGMAPS, 'kube-root-ca.crt', NAMESPACE))

    async def finish(self) -> int:
        """Write once more, and return the revision."""
        last = {'metadata': {'generateName': 'last-', 'namespace': NAMESPACE}}
        return _change(await self._insist(lambda: self._client.create(CONFIGMAPS, last))).revision

    async def listed(self) -> dict[str, int]:
        """The revision of each ConfigMap, by a consistent list."""
        found = await self._insist(lambda: self._client.list(CONFIGMAPS, NAMESPACE))
        return {name_of(obj): _change(obj).revision for obj in found}

    async def write(self, writer: str) -> None:
        """Create, update and list one ConfigMap after another, and delete most of them."""
        client = self._client
        for n in itertools.takewhile(lambda _: not self._until.is_set(), itertools.count()):
            name = f'{writer}-{n}'
            with self._noting_errors():
                await asyncio.sleep(PAUSE_S)
                obj = await client.create(CONFIGMAPS, {'metadata': {'name': name, 'namespace': NAMESPACE}})
                self._note(obj)
                await asyncio.sleep(PAUSE_S)
                obj = await client.update(CONFIGMAPS, {**obj, 'data': {'value': name}})
                change = self._note(obj)
                listed = await client.list(CONFIGMAPS, NAMESPACE, field_selector=f'metadata.name={name}')
                self.stale_reads += [*map(_change, listed)] != [change]
                if n % 10:
                    await asyncio.sleep(PAUSE_S)
                    await client.delete(CONFIGMAPS, name, NAMESPACE)
                    self.deleted.add(name)

    async def deploy(self) -> None:
        """Create a Deployment in a new namespace, wait for its pods, and delete the namespace; again and again."""
        for n in itertools.count():
            await self._deploy(f'{NAMESPACE}-{n}')
            self.rollouts += 1
            if self._until.is_set():
                return

    async def _deploy(self, namespace: str) -> None:
        client = self._client
        labels = {'app': 'web'}
        template = {'metadata': {'labels': labels}, 'spec': {'containers': [{'name': 'c', 'image': 'web'}]}}
        spec = {'replicas': 3, 'selector': {'matchLabels': labels}, 'template': template}

        async def step() -> bool:
            with contextlib.suppress(AlreadyExists):
                await client.create(NAMESPACES, {'metadata': {'name': namespace}})
            with contextlib.suppress(AlreadyExists):
                await client.create(DEPLOYMENTS, {'metadata': {'name': 'web', 'namespace': namespace}, 'spec': spec})
            await asyncio.sleep(3 * PAUSE_S)
            return len((await client.list(PODS, namespace)).items) == spec['replicas']

        async def gone() -> bool:
            with contextlib.suppress(NotFound):
                await client.delete(NAMESPACES, namespace)
                await asyncio.sleep(3 * PAUSE_S)
                return False
            return True

        await self._insist(step)
        await self._insist(gone)

    async def watch(self) -> NoReturn:
        """List and watch as an informer does. The API server answers 410 after it has lost its own watch."""
        while True:
            start = int((await self._insist(lambda: self._client.list(CONFIGMAPS, NAMESPACE))).resource_version)
            self.watches.append(Watch(start, start))
            while await self._resume(self.watches[-1]):  # noqa: ASYNC110
                await asyncio.sleep(PAUSE_S)

    async def _resume(self, watch: Watch) -> bool:
        """Read events until the watch ends, and return whether it can be resumed."""
        try:
            async for event in self._client.watch(CONFIGMAPS, NAMESPACE, resource_version=str(watch.through)):
                if event.type == 'ERROR':
                    self.errors.append(str(event.object.get('message')))
                    return event.object.get('code') != 410
                watch.through = int(event.object['metadata']['resourceVersion'])
                if event.type != 'BOOKMARK':
                    watch.seen.append(_change(event.object)._replace(deleted=event.type == 'DELETED'))
        except ApiError as e:
            self.errors.append(str(e))
            return not isinstance(e, Expired)
        return True

    def _note(self, obj: Obj) -> Change:
        change = _change(obj)
        self.written.add(change)
        self._record.ack(asyncio.get_running_loop().time())
        return change

    @contextlib.contextmanager
    def _noting_errors(self) -> Iterator[None]:
        try:
            yield
        except ApiError as e:
            self.errors.append(str(e))

    async def _insist(self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat a step until it gives a result other than False. Raises TimeoutError."""
        async with asyncio.timeout(HEAL_S):
            while True:
                with self._noting_errors():
                    result = await step()
                    if result is not False:
                        return result
                await asyncio.sleep(PAUSE_S)


def _change(obj: Obj) -> Change:
    return Change(int(obj['metadata']['resourceVersion']), name_of(obj))
