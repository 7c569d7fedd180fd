"""Transfers volumes between a backup and the nodes. The server is `knode.localvolumes.handlers`."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import Annotated, ClassVar, Protocol, Self

import orjson
from pydantic import BaseModel, Field, NonNegativeInt, ValidationError

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kcore.contracts.holders import folder_of_node, held_path
from kcore.contracts.localvolumes import LOCALVOLUMES, SIMULATED_STORE, claim_key, store_of, store_of_node
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES, Resource
from kcore.meta.objects import Obj, condition_is, deleting, name_of, status_of
from knode.localvolumes import roots
from knode.localvolumes.handlers import BEAT_S, FRAME_HEADER, RESULT_FRAME, VOLUME_FRAME, VOLUME_NAME_PATTERN
from kubeling.cluster.archives.backup.file import Part
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.holdings import is_bound, placed, reaches

SILENCE_S = 12 * BEAT_S
"""How long a node may be silent before its volumes are reported as missing."""
FRAME_BYTES_MAX = 1 << 20
STORE_PATTERN = r'[\w.-]{1,63}'
UNUSED = 'unused'
"""The kind of the part that lists the volumes' paths which stand for paths of the machine, and do not exist there."""
Frames = Iterator[tuple[bytes, bytes]]
"""The kind and the content of each frame of a node's answer."""


class _Stored(BaseModel):
    """Data that the nodes of one volume store can send."""

    kind: ClassVar[str]
    """The kind of the part that has them in a backup."""
    without_node: ClassVar[str]
    """Why they cannot be read if no node has their store."""
    store: str = Field(pattern=f'^{STORE_PATTERN}$')
    nodes: list[str]
    """The nodes that have the store."""

    @classmethod
    def of(cls, part: Part) -> Self:
        """Read the description of a part of a backup. Raises ClusterError."""
        try:
            return cls.model_validate(part.about)
        except ValidationError as e:
            raise ClusterError(f'the backup is damaged: a volume has a wrong {e.errors()[0]["loc"][0]}.') from None


class Volume(_Stored):
    """What a backup knows of a volume or snapshot."""

    kind: ClassVar[str] = 'volume'
    without_node: ClassVar[str] = 'no node has its volume store; `kctl volume restore` puts it onto a new disk'
    name: str = Field(pattern=f'^{VOLUME_NAME_PATTERN}$', max_length=253)
    owner: str
    """Namespace and name of its claim or VolumeSnapshot."""
    size: NonNegativeInt
    snapshot: bool = False

    def __str__(self) -> str:
        return f'{self.name} ({self.owner})' if self.owner else self.name

    @property
    def sent_as(self) -> str:
        return self.name

    def request(self, _node: str) -> object:
        return self.name


class HandMade(BaseModel, frozen=True):
    """What a backup knows of a hand-made volume."""

    name: str
    owner: str
    path: Annotated[str, Field(pattern=r'^/[^\x00]*$')]

    def __str__(self) -> str:
        return f'{self.name} ({self.owner or self.path})'


class Roots(_Stored):
    """The hand-made volumes that may lie in the root directories of a store's nodes. They are sent as one tree."""

    kind: ClassVar[str] = 'roots'
    without_node: ClassVar[str] = 'the machine that holds it is not in the cluster'
    volumes: list[HandMade]
    is_only_store: bool

    def __str__(self) -> str:
        return ', '.join(map(str, self.volumes))

    @property
    def name(self) -> str:
        return f'{roots.NAME}-{self.store}'

    @property
    def paths(self) -> list[str]:
        return sorted({volume.path for volume in self.volumes})

    @property
    def sent_as(self) -> str:
        return roots.NAME

    def request(self, node: str) -> object:
        return {'node': node, 'paths': self.paths}

    def sent(self, outcome: Obj) -> list[HandMade]:
        """The volumes whose paths the node has found."""
        found = {path for paths in outcome.get('paths', {}).values() for path in paths}
        return [volume for volume in self.volumes if volume.path in found]


class Sink(Protocol):
    """Takes the archives of volumes, one after the other. The `Writer` of a backup is one."""

    def begin(self, about: Obj, /) -> None: ...

    def write(self, data: bytes, /) -> None: ...

    def end(self, outcome: Obj, /) -> None: ...


class Fleet:
    """The volumes of a running cluster, and its nodes. Raises ApiError, Unreachable."""

    def __init__(self, http: Http) -> None:
        self._http = http
        self._nodes = {name_of(node): node for node in self._list(NODES)}
        self._silent: dict[str, str] = {}
        """Why each unresponsive node was given up, so that it is not asked again for each of its volumes."""
        persistent = {name_of(volume): volume for volume in self._list(PERSISTENTVOLUMES)}
        self.hand_made = [volume for volume in persistent.values() if not store_of(volume)]
        stores: dict[str, list[str]] = {}
        for name, node in self._nodes.items():
            stores.setdefault(store_of_node(node), []).append(name)
        listed = {name_of(local): local for local in self._list(LOCALVOLUMES)}
        self.unlisted = [
            name
            for name, volume in persistent.items()
            if store_of(volume) not in {'', SIMULATED_STORE} and not deleting(volume) and name not in listed
        ]
        """The provisioned PersistentVolumes whose LocalVolume the API has not listed. Their data cannot be found."""
        self.volumes: dict[str, Volume] = {}
        for local in filter(has_data, listed.values()):
            name = name_of(local)
            spec = local['spec']
            self.volumes[name] = Volume(
                name=name,
                owner=claim_key(persistent.get(name, {})) or spec.get('owner', ''),
                store=spec['store'],
                nodes=sorted(stores.get(spec['store'], ()), key=spec['nodeName'].__ne__),
                size=spec['size'],
                snapshot=spec.get('snapshot', False),
            )

    def _list(self, resource: Resource) -> list[Obj]:
        try:
            return self._http.get(resource.path()).get('items') or []
        except ApiError as e:
            if e.code != 404:  # its add-on is disabled
                raise
            return []

    def roots(self) -> list[Roots]:
        """The hand-made volumes that may lie in root directories, by the stores to ask for them."""
        wanted: dict[str, list[HandMade]] = {}
        for volume in self.hand_made:
            path = held_path(volume)
            for store in self._stores_of(volume) if path else ():
                one = HandMade(name=name_of(volume), owner=claim_key(volume), path=str(path))
                wanted.setdefault(store, []).append(one)
        nodes = sorted(self._nodes.values(), key=lambda node: not condition_is(node, 'Ready'))
        stores = set(map(store_of_node, nodes)) - {'', SIMULATED_STORE}
        return [
            Roots(
                store=store,
                nodes=[name_of(node) for node in nodes if store_of_node(node) == store],
                volumes=volumes,
                is_only_store=stores == {store},
            )
            for store, volumes in wanted.items()
        ]

    def _stores_of(self, volume: Obj) -> list[str]:
        holder = placed(volume)
        if holder is not None:
            has_nodes = holder.store in map(store_of_node, self._nodes.values())
            return [holder.store] if holder.folder and (has_nodes or is_bound(volume)) else []
        private = [node for node in self._nodes.values() if folder_of_node(node)]
        allowed = [node for node in private if reaches(node, volume)] or private  # a folder outlives its Node
        return sorted(set(map(store_of_node, allowed)) - {''})

    def save(self, volumes: Sequence[Volume | Roots], writer: Sink) -> dict[str, Obj]:
        """Write volumes as parts, and return their outcomes by name. Those of one store are from one moment."""
        stores: dict[str, list[Volume | Roots]] = {}
        for volume in volumes:
            stores.setdefault(volume.store, []).append(volume)
        outcomes: dict[str, Obj] = {}
        for together in stores.values():
            waiting = {volume.name: volume for volume in together}
            error = ''
            for node in together[0].nodes:
                if waiting and node not in self._silent:
                    try:
                        for name, outcome in self._export(node, [*waiting.values()], writer):
                            outcomes[name] = _told_by(node, outcome)
                            del waiting[name]
                    except (ApiError, Unreachable) as e:
                        self._give_up(node, e)
                error = self._silent.get(node, error)
            outcomes |= {name: {'error': error or volume.without_node} for name, volume in waiting.items()}
        return outcomes

    def _export(self, node: str, volumes: Sequence[Volume | Roots], writer: Sink) -> Iterator[tuple[str, Obj]]:
        """Write each volume that the node sends, and yield its name and outcome. Raises ApiError, Unreachable."""
        waiting = {volume.sent_as: volume for volume in volumes}
        try:
            frames = self._post(node, 'export', {}, orjson.dumps([volume.request(node) for volume in volumes]))
            while waiting:
                volume = waiting.pop(_next_name(frames), None)
                if volume is None:
                    raise Unreachable('its response is malformed')
                yield volume.name, _write_part(volume, frames, writer)
        except ApiError as e:
            if e.code != HTTPStatus.BAD_REQUEST or roots.NAME not in waiting:
                raise
            yield waiting.pop(roots.NAME).name, {'error': 'its release sends no hand-made volumes; upgrade it'}
            yield from self._export(node, [*waiting.values()], writer) if waiting else ()

    def is_deleted(self, volume: Volume) -> bool:
        """Whether the volume is known to have been deleted since it was listed."""
        try:
            return not has_data(self._http.get(LOCALVOLUMES.path(name=volume.name)))
        except (ApiError, Unreachable) as e:
            return isinstance(e, ApiError) and e.code == 404

    def replace(self, volume: Volume, archive: Iterator[bytes]) -> Obj:
        """Send an archive to a node to replace the volume's data, and return the outcome. Raises ClusterError."""
        node = volume.nodes[0]
        try:
            frames = self._post(node, f'{volume.name}/import', {'size': volume.size}, archive)
            outcome = _told_by(node, _until_result(frames, len))
        except (ApiError, Unreachable) as e:
            outcome = {'error': self._give_up(node, e)}
        if 'error' in outcome:
            raise ClusterError(f'{volume} was not restored: {outcome["error"]}.')
        return outcome

    def loaded_images(self) -> list[str]:
        """The images that were loaded from archives, which no registry may have, as far as the nodes answer."""
        names = set[str]()
        for name, node in self._nodes.items():
            if (
                name not in self._silent
                and store_of_node(node) not in ('', SIMULATED_STORE)
                and condition_is(node, 'Ready')
            ):
                try:
                    images = self._http.get(f'{NODES.path(name=name)}/proxy/images')['items']
                except ApiError, Unreachable:
                    continue
                names.update(tag for image in images if image['pinned'] for tag in image['tags'])
        return sorted(names)

    def _post(self, node: str, path: str, query: Obj, body: bytes | Iterator[bytes]) -> Frames:
        url = f'{NODES.path(name=node)}/proxy/volumes/{path}'
        return _frames(self._http.stream(url, query, body=body, silence_s=SILENCE_S))

    def _give_up(self, node: str, error: ApiError | Unreachable) -> str:
        """Note that a node does not answer, and return the reason."""
        self._silent[node] = f'node {node}: {error}'
        return self._silent[node]


def has_data(local: Obj) -> bool:
    """Whether a LocalVolume has a directory that is to be kept."""
    spec = local['spec']
    unmade = spec.get('new') and status_of(local).get('phase') != 'Ready'
    return not (unmade or spec.get('deleted') or spec.get('recycle') or spec['store'] == SIMULATED_STORE)


def _frames(chunks: Iterable[bytes]) -> Frames:
    """Cut a node's answer into frames. Raises Unreachable at its end, since a reader knows how many it needs."""
    rest = bytearray()
    for chunk in chunks:
        rest += chunk
        while len(rest) >= FRAME_HEADER.size:
            kind, size = FRAME_HEADER.unpack_from(rest)
            if size > FRAME_BYTES_MAX:
                raise Unreachable('its response is malformed')
            end = FRAME_HEADER.size + size
            if len(rest) < end:
                break
            yield kind, bytes(rest[FRAME_HEADER.size : end])
            del rest[:end]
    raise Unreachable('it closed the connection')


def _next_name(frames: Frames) -> str:
    return next(data for kind, data in frames if kind == VOLUME_FRAME).decode(errors='replace')


def _until_result(frames: Frames, take: Callable[[bytes], object]) -> Obj:
    """Pass the data of the next frames to `take`, and return the result that follows them."""
    while True:
        kind, data = next(frames)
        if kind == RESULT_FRAME:
            return _result(data)
        take(data)


def _write_part(volume: Volume | Roots, frames: Frames, writer: Sink) -> Obj:
    writer.begin({'kind': volume.kind, **volume.model_dump()})
    try:
        outcome = _until_result(frames, writer.write)
    except (ApiError, Unreachable) as e:
        writer.end({'error': str(e)})
        raise
    writer.end(outcome)
    return outcome


def _told_by(node: str, outcome: Obj) -> Obj:
    return {'error': f'node {node}: {outcome["error"]}'} if 'error' in outcome else outcome


def _result(data: bytes) -> Obj:
    try:
        return dict(orjson.loads(data))
    except ValueError, TypeError:
        raise Unreachable('its response is malformed') from None


def torn(volume: Volume | Roots, outcome: Obj) -> list[str]:
    """Return a warning if a volume changed while it was read."""
    if not outcome.get('torn'):
        return []
    why = outcome.get('why', 'its node runs a release that pauses no pods')
    return [f'Volume {volume} changed while it was read, so a database may not start from it: {why}.']


def disowned(volume: Volume | Roots, outcome: Obj) -> list[str]:
    """Return a warning if files of a restored volume could not be given their owners."""
    if not outcome.get('disowned'):
        return []
    return [f"{outcome['disowned']} files of {volume} belong to the node's user, who cannot give them their owners."]
