"""Clients that write and watch ConfigMaps at an API server, and what they were told."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, NoReturn

from kclient.api import Client
from kclient.errors import ApiError, Expired, NotFound
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import Obj, name_of
from kubeling.chaos.timeline import Write

HEAL_S = 120.0
"""Longest wait for something that must work again."""
RETRY_S = 0.3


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
    """Writers of ConfigMaps, and a watcher of them."""

    def __init__(self, client: Client, namespace: str, record: Callable[[Write], None], pause_s: float) -> None:
        """record: is called with each write. pause_s: the time between two writes of one writer."""
        self.client = client
        self.namespace = namespace
        self._record = record
        self._pause_s = pause_s
        self._doomed: set[str] = set()
        """The ConfigMaps whose deletion was asked for, with or without an answer."""
        self._forgotten: set[str] = set()
        """Those whose last acknowledged write was gone at the next one."""
        self.written: set[Change] = set()
        self.deleted: set[str] = set()
        self.watches: list[Watch] = []
        self.acknowledged_at: list[float] = []
        self.watched_at: list[float] = []
        self.errors: list[str] = []
        self.stale_reads = 0

    async def finish(self) -> int:
        """Write once more, and return the revision."""
        last = {'metadata': {'generateName': 'last-', 'namespace': self.namespace}}
        return _change(await self.insist(lambda: self.client.create(CONFIGMAPS, last))).revision

    async def listed(self) -> dict[str, int]:
        """The revision of each ConfigMap, by a consistent list."""
        found = await self.insist(lambda: self.client.list(CONFIGMAPS, self.namespace))
        return {name_of(obj): _change(obj).revision for obj in found}

    def lost_in(self, listed: Mapping[str, int]) -> set[str]:
        """The ConfigMaps with an acknowledged write that a later write, or this final list, has not found."""
        behind = {change.name for change in self.written if listed.get(change.name, 0) < change.revision}
        return (behind - self._doomed) | (self.deleted & listed.keys()) | self._forgotten

    async def write(self, writer: str) -> None:
        """Create, update and list one ConfigMap after another, and delete most of them, until cancelled."""
        for n in itertools.count():
            name = f'{writer}-{n}'
            with self._noting_errors():
                async with self._writing():
                    obj = await self.client.create(
                        CONFIGMAPS, {'metadata': {'name': name, 'namespace': self.namespace}}
                    )
                self.written.add(_change(obj))
                try:
                    await self._update(obj)
                    if n % 10:
                        await self._delete(name)
                except NotFound:
                    self._forgotten.add(name)

    async def _update(self, obj: Obj) -> None:
        name = name_of(obj)
        async with self._writing():
            change = _change(await self.client.update(CONFIGMAPS, {**obj, 'data': {'value': name}}))
        self.written.add(change)
        listed = await self.client.list(CONFIGMAPS, self.namespace, field_selector=f'metadata.name={name}')
        self.stale_reads += [*map(_change, listed)] != [change]

    async def _delete(self, name: str) -> None:
        async with self._writing():
            self._doomed.add(name)
            await self.client.delete(CONFIGMAPS, name, self.namespace)
        self.deleted.add(name)

    async def watch_through(self, revision: int, patience_s: float) -> None:
        """Wait until the watch has reached a revision. What it has not seen in time counts as missed."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                while not self.watches or self.watches[-1].through < revision:  # noqa: ASYNC110
                    await asyncio.sleep(self._pause_s)
        for watch in self.watches[-1:]:
            watch.through = max(watch.through, revision)

    async def watch(self) -> NoReturn:
        """List and watch as an informer does. The API server answers 410 after it has lost its own watch."""
        while True:
            start = int((await self.insist(lambda: self.client.list(CONFIGMAPS, self.namespace))).resource_version)
            self.watches.append(Watch(start, start))
            while await self._resume(self.watches[-1]):  # noqa: ASYNC110
                await asyncio.sleep(RETRY_S)

    async def _resume(self, watch: Watch) -> bool:
        """Read events until the watch ends, and return whether it can be resumed."""
        try:
            async for event in self.client.watch(CONFIGMAPS, self.namespace, resource_version=str(watch.through)):
                if event.type == 'ERROR':
                    self.errors.append(str(event.object.get('message')))
                    return event.object.get('code') != 410
                watch.through = int(event.object['metadata']['resourceVersion'])
                if event.type != 'BOOKMARK':
                    watch.seen.append(_change(event.object)._replace(deleted=event.type == 'DELETED'))
                    self.watched_at.append(asyncio.get_running_loop().time())
        except ApiError as e:
            self.errors.append(str(e))
            return not isinstance(e, Expired)
        return True

    @contextlib.asynccontextmanager
    async def _writing(self) -> AsyncIterator[None]:
        """Wait for the writer's turn, and record the write of the block."""
        await asyncio.sleep(self._pause_s)
        now = asyncio.get_running_loop().time
        began = now()
        try:
            yield
        except ApiError:
            self._record(Write(began, now(), is_acknowledged=False))
            raise
        self._record(Write(began, now(), is_acknowledged=True))
        self.acknowledged_at.append(now())

    @contextlib.contextmanager
    def _noting_errors(self) -> Iterator[None]:
        try:
            yield
        except ApiError as e:
            self.errors.append(str(e))

    async def insist[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat a step until it gives a result other than False. Raises TimeoutError."""
        async with asyncio.timeout(HEAL_S):
            while True:
                with self._noting_errors():
                    result = await step()
                    if result is not False:
                        return result
                await asyncio.sleep(RETRY_S)


def judge_watches(watches: Iterable[Watch], truth: Sequence[Change]) -> dict[str, int]:
    """Count where the watches differ from the changes that have happened."""
    missed = invented = disordered = 0
    for watch in watches:
        due = [change for change in truth if watch.after < change.revision <= watch.through]
        missed += len(set(due) - set(watch.seen))
        invented += len(set(watch.seen) - set(due))
        disordered += set(due) == set(watch.seen) and due != watch.seen
    return {'watch missed': missed, 'watch invented': invented, 'watch out of order': disordered}


def deployment(namespace: str, replicas: int) -> Obj:
    """A Deployment whose pods download nothing, and pass the strictest Pod Security Standard."""
    labels = {'app': 'chaos'}
    security = {
        'runAsNonRoot': True,
        'allowPrivilegeEscalation': False,
        'capabilities': {'drop': ['ALL']},
        'seccompProfile': {'type': 'RuntimeDefault'},
    }
    container = {'name': 'idle', 'image': 'kubeling-chaos', 'imagePullPolicy': 'Never', 'securityContext': security}
    template = {'metadata': {'labels': labels}, 'spec': {'containers': [container]}}
    return {
        'apiVersion': 'apps/v1',
        'kind': 'Deployment',
        'metadata': {'name': 'chaos', 'namespace': namespace},
        'spec': {'replicas': replicas, 'selector': {'matchLabels': labels}, 'template': template},
    }


def _change(obj: Obj) -> Change:
    return Change(int(obj['metadata']['resourceVersion']), name_of(obj))
