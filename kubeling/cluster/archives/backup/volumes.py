"""Transfers volumes between a backup and the nodes. The server is `knode.localvolumes.handlers`."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import orjson
from pydantic import BaseModel, Field, NonNegativeInt, ValidationError

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kcore.contracts.localvolumes import LOCALVOLUMES, SIMULATED_STORE, claim_key, directory_of, store_of, store_of_node
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES, Resource
from kcore.meta.objects import Obj, condition_is, deleting, name_of, status_of
from knode.localvolumes.handlers import BEAT_S, FRAME_HEADER, RESULT_FRAME, VOLUME_FRAME, VOLUME_NAME_PATTERN
from kubeling.cluster.archives.backup.file import Part
from kubeling.cluster.errors import ClusterError

SILENCE_S = 12 * BEAT_S
"""How long a node may be silent before its volumes are reported as missing."""
FRAME_BYTES_MAX = 1 << 20
Frames = Iterator[tuple[bytes, bytes]]
"""The kind and the content of each frame of a node's answer."""


class Volume(BaseModel):
    """What a backup knows of a volume or snapshot."""

    name: str = Field(pattern=f'^{VOLUME_NAME_PATTERN}$', max_length=253)
    owner: str
    """Namespace and name of its claim or VolumeSnapshot."""
    store: str = Field(pattern=r'^[\w.-]{1,63}$')
    nodes: list[str]
    """The nodes that have the volume's store."""
    size: NonNegativeInt
    snapshot: bool = False

    def __str__(self) -> str:
        return f'{self.name} ({self.owner})' if self.owner else self.name

    @staticmethod
    def of(part: Part) -> Volume:
        """The volume that a part of a backup describes. Raises ClusterError."""
        try:
            return Volume.model_validate(part.about)
        except ValidationError as e:
            raise ClusterError(f'the backup is damaged: a volume has a wrong {e.errors()[0]["loc"][0]}.') from None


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
        self.hand_made = [
            f'{name} ({directory_of(volume) or "not a directory"})'
            for name, volume in persistent.items()
            if not store_of(volume)
        ]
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

    def save(self, volumes: Sequence[Volume], writer: Sink) -> dict[str, Obj]:
        """Write volumes as parts, and return their outcomes by name. Those of one store are from one moment."""
        stores: dict[str, list[Volume]] = {}
        for volume in volumes:
            stores.setdefault(volume.store, []).append(volume)
        outcomes: dict[str, Obj] = {}
        for together in stores.values():
            waiting = {volume.name: volume for volume in together}
            error = 'no node has its volume store; `kctl volume restore` puts it onto a new disk'
            for node in together[0].nodes:
                if waiting and node not in self._silent:
                    try:
                        for name, outcome in self._export(node, dict(waiting), writer):
                            outcomes[name] = _told_by(node, outcome)
                            del waiting[name]
                    except (ApiError, Unreachable) as e:
                        self._give_up(node, e)
                error = self._silent.get(node, error)
            outcomes |= {name: {'error': error} for name in waiting}
        return outcomes

    def _export(self, node: str, volumes: dict[str, Volume], writer: Sink) -> Iterator[tuple[str, Obj]]:
        """Write each volume that the node sends, and yield its name and outcome. Raises ApiError, Unreachable."""
        frames = self._post(node, 'export', {}, orjson.dumps(list(volumes)))
        while volumes:
            name = _next_name(frames)
            if name not in volumes:
                raise Unreachable('its response is malformed')
            yield name, _write_part(volumes.pop(name), frames, writer)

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


def _write_part(volume: Volume, frames: Frames, writer: Sink) -> Obj:
    writer.begin({'kind': 'volume', **volume.model_dump()})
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


def torn(volume: Volume, outcome: Obj) -> list[str]:
    """Return a warning if a volume changed while it was read."""
    if not outcome.get('torn'):
        return []
    why = outcome.get('why', 'its node runs a release that pauses no pods')
    return [f'Volume {volume} changed while it was read, so a database may not start from it: {why}.']


def disowned(volume: Volume, outcome: Obj) -> list[str]:
    """Return a warning if files of a restored volume could not be given their owners."""
    if not outcome.get('disowned'):
        return []
    return [f"{outcome['disowned']} files of {volume} belong to the node's user, who cannot give them their owners."]
