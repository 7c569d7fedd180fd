"""Saves the objects from which the node serves Services, names and links, so that a new agent needs no API server.

The proxy, the name server and the mesh read mirrors of the agent's informers. A mirror has the saved objects if the API
does not answer soon after the start, and follows its informer as soon as that has synced.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import NoReturn

import orjson
import structlog

from kclient.api import Client
from kclient.informer import Informer
from kclient.reflector import Begin, Commit, Delete, Put, StoreOp
from kclient.store import IndexFn
from kcore.meta.addresses import pod_ips
from kcore.meta.objects import Obj, is_pod_ready, spec_of, status_of
from kcore.pacing import Pacer, run_in_slices
from kcore.statefile import Damaged, add_checksum, read_state
from kcore.tasks import start

log = structlog.get_logger('knode.known')

FILE = 'services.json'
VERSION = 1
PATIENCE_S = 1.0
"""The API has this long to answer before the saved objects are used."""
PAUSE_S = 1.0
"""The shortest pause between two writes of the file."""
BYTES_PER_S = 256 * 1024
"""The highest average rate of writing. A large file is therefore written less often."""
SAVED_ROWS = 8
"""The cost of encoding one object for the file, in the unit of `kcore.steps`."""


def _pick(obj: Obj, *keys: str) -> Obj:
    return {key: obj[key] for key in keys if key in obj}


def _whole(obj: Obj) -> Obj:
    """The object as it is saved. It has no resourceVersion, so that the API's object always replaces it."""
    kept = 'name', 'namespace', 'uid', 'creationTimestamp', 'labels', 'annotations'
    return obj | {'metadata': _pick(obj['metadata'], *kept)}


def _node(node: Obj) -> Obj:
    return _whole(node) | {'status': _pick(status_of(node), 'addresses')}


def _pod(pod: Obj) -> Obj:
    """The parts of a pod that are needed to serve its ports. The rest is not saved: it may hold secrets."""
    spec = spec_of(pod)
    containers = {
        kind: [_pick(container, 'ports', 'restartPolicy') for container in spec[kind]]
        for kind in ('containers', 'initContainers')
        if spec.get(kind)
    }
    addresses = ('podIP', 'podIPs') if len(pod_ips(pod)) > 1 else ('podIP',)
    ready = {'type': 'Ready', 'status': str(is_pod_ready(pod))}
    return {
        'metadata': _pick(pod['metadata'], 'name', 'namespace', 'uid'),
        'spec': _pick(spec, 'hostNetwork') | containers,
        'status': _pick(status_of(pod), *addresses, 'phase') | {'conditions': [ready]},
    }


_SAVED: dict[str, Callable[[Obj], Obj]] = {'nodes': _node, 'pods': _pod}


def _replacing(objects: Iterable[Obj]) -> list[StoreOp]:
    """The operations that make these objects the whole content of an informer."""
    return [Begin(), *map(Put, objects), Commit('')]


class _Mirror(Informer):
    """An informer that is never run itself: it is filled from the saved file or from its source informer."""

    def __init__(self, client: Client, source: Informer, indexers: Mapping[str, IndexFn] | None) -> None:
        super().__init__(client, source.resource, indexers=indexers)
        self.source = source
        self.live = asyncio.Event()
        self.saved = _SAVED.get(source.resource.plural, _whole)
        """The function that reduces an object to what is saved."""

    @property
    def lacks_objects(self) -> bool:
        """Whether it is neither filled nor being filled from its source."""
        return not (self.has_synced or self.source.has_synced)

    def fill(self, objects: Iterable[Obj]) -> None:
        self.apply(_replacing(objects))

    async def follow(self) -> None:
        await self.source.synced()
        if not self.live.is_set():
            await run_in_slices(self._apply_in_steps(_replacing(self.source.store.list())))
            self.fill(self.source.store.list())  # the handlers get only what has changed during the pauses
            self.source.on_later_change(lambda old, new: self.apply([Delete(old or {}) if new is None else Put(new)]))
            self.live.set()

    def _transform_and_share(self, key: str, obj: Obj) -> Obj:
        """Return the object unchanged, since the mirror shares its objects with the source informer."""
        return obj


class PersistedInformers:
    """Mirrors informers, saves their objects to a file, and restores them when the API is away."""

    def __init__(self, client: Client, data_dir: Path, *, restores: bool) -> None:
        """restores: whether to load the file. Not while the previous agent still serves, since that one knows more."""
        self._client = client
        self._disk = client.env.disk
        self._path = data_dir / FILE
        self._restores = restores
        self._mirrors: dict[str, _Mirror] = {}
        self._changed = asyncio.Event()

    def mirror(self, source: Informer, indexers: Mapping[str, IndexFn] | None = None) -> Informer:
        """Create the mirror of an informer. The caller runs `source`."""
        mirror = self._mirrors[source.resource.plural] = _Mirror(self._client, source, indexers)

        def changed(old: Obj | None, new: Obj | None) -> None:
            if old is None or new is None or mirror.saved(old) != mirror.saved(new):
                self._changed.set()

        mirror.on_change(changed)
        return mirror

    async def run(self) -> NoReturn:
        async with asyncio.TaskGroup() as group:
            for name, mirror in self._mirrors.items():
                start(group, f'mirror of {name}', mirror.follow())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PATIENCE_S):
                    for mirror in self._mirrors.values():
                        await mirror.live.wait()
            if self._restores and any(mirror.lacks_objects for mirror in self._mirrors.values()):
                self._restore()
        while True:
            self._changed.clear()
            await asyncio.sleep(max(PAUSE_S, await self._save() / BYTES_PER_S))
            await self._changed.wait()

    def _restore(self) -> None:
        try:
            state = read_state(self._disk, self._path)
        except FileNotFoundError:
            return
        except (Damaged, OSError) as e:
            log.error('services wait for the API server, whose answer will replace the saved file', err=str(e))
            return
        if state.get('version') == VERSION:
            log.warning('the API server does not answer; services are served as they were last saved')
            for name, mirror in self._mirrors.items():
                if mirror.lacks_objects:
                    mirror.fill(state.get(name, ()))

    async def _save(self) -> int:
        """Write the file, and return its size."""
        listed = {name: mirror.store.list() for name, mirror in self._mirrors.items()}
        objects: dict[str, list[orjson.Fragment]] = {name: [] for name in listed}
        pacer = Pacer()
        for name, mirror in self._mirrors.items():
            for obj in listed[name]:
                objects[name].append(orjson.Fragment(orjson.dumps(mirror.saved(obj))))
                await pacer.spend(SAVED_ROWS)
        data = add_checksum(orjson.dumps({'version': VERSION, **objects}))
        try:
            await self._disk.offload(self._disk.replace, self._path, data)
        except OSError as e:
            log.warning('services not saved', err=str(e))
            self._changed.set()
        return len(data)
