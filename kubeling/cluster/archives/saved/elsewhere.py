"""Brings the volumes of other machines into a saved cluster, whose copies run on one machine."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import orjson

from kapi.storage.cache import REGISTRY
from kcore.contracts.localvolumes import LOCALVOLUMES, SIMULATED_STORE, STORE_KEY, store_of, store_of_node
from kcore.meta.objects import Obj, annotations_of, name_of
from knode.localvolumes import operations
from knode.localvolumes.store import VolumeStore
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.node.linux.userns import UserIdMode
from kubeling.cluster.archives.backup.relocation import Relocation
from kubeling.cluster.archives.backup.volumes import Fleet, Volume, disowned, torn
from kubeling.cluster.archives.saved import objects
from kubeling.cluster.archives.saved.trees import Changed
from kubeling.cluster.errors import ClusterError

Stored = dict[str, bytes]
"""The values of a store, by their keys."""


def _listed(stored: Stored, plural: str) -> Iterator[tuple[bytes, Obj]]:
    prefix = f'{REGISTRY}{plural}/'
    return ((key.encode(), orjson.loads(value)) for key, value in stored.items() if key.startswith(prefix))


def real_nodes(stored: Stored) -> list[str]:
    """The names of the Nodes that have an agent."""
    return [name_of(node) for _, node in _listed(stored, 'nodes') if store_of_node(node) not in ('', SIMULATED_STORE)]


def move_to_store(stored: Stored, store: str) -> set[str]:
    """Rewrite the objects as if all volumes were in one volume store. Returns the names of those that are not."""
    staying = ('', store, SIMULATED_STORE)
    moved = {
        name_of(volume)
        for _, volume in _listed(stored, f'{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}')
        if volume['spec']['store'] not in staying and not volume['spec'].get('recycle')
    }
    relocation = Relocation(moved, store, real_nodes(stored) or ['node-1'], gone=())
    changes = list(relocation.changes(partial(_listed, stored))) if moved else []
    for key, claim in _listed(stored, 'persistentvolumeclaims'):
        if store_of(claim) not in staying:
            annotations_of(claim)[STORE_KEY] = store
            changes.append((key, claim))
    for key, changed in changes:
        if changed is None:
            del stored[key.decode()]
        else:
            stored[key.decode()] = objects.encode(changed)
    return moved


def fetch(fleet: Fleet, names: Collection[str], scratch: VolumeStore, ids: UserIdMode | None) -> list[str]:
    """Copy volumes from their nodes as a backup does, and return warnings. Raises Changed, ClusterError, OSError."""
    for name in names:
        if name not in fleet.volumes:
            raise Changed(f'volume {name} was deleted')
    receiver = _Receiver(scratch, ids)
    outcomes = fleet.save([fleet.volumes[name] for name in names], receiver)
    for name, outcome in outcomes.items():
        volume = fleet.volumes[name]
        if 'error' in outcome:
            raise ClusterError(f'volume {volume} cannot be read: {outcome["error"]}.')
        if outcome.get('torn'):  # its node has made several attempts
            raise ClusterError(*torn(volume, outcome))
    return receiver.notes


@dataclass
class _Receiver:
    """Unpacks each volume that has arrived whole. It is a `volumes.Sink`."""

    scratch: VolumeStore
    ids: UserIdMode | None
    notes: list[str] = field(default_factory=list)
    _volume: Volume = field(init=False)

    @property
    def _archive(self) -> Path:
        return self.scratch.root / '.archive'

    def begin(self, about: Obj) -> None:
        self._volume = Volume.model_validate(about)
        self._archive.unlink(missing_ok=True)

    def write(self, data: bytes) -> None:
        with self._archive.open('ab') as archive:
            archive.write(data)

    def end(self, outcome: Obj) -> None:
        if 'error' in outcome:
            return
        volume = self._volume
        with self._archive.open('rb') as archive:
            unpack = partial(
                operations.unpack, self.scratch.home(volume.name), volume.size, archive.fileno(), ids=self.ids
            )
            try:
                self.notes += disowned(volume, RootCall(self.ids, unpack, fds=[archive.fileno()]).run_blocking())
            except ChildFailed as e:
                raise ClusterError(f'volume {volume} cannot be unpacked: {e}.') from e
