"""Brings the volumes of other machines into a saved cluster, whose copies run on one machine."""

from collections.abc import Collection, Iterator, Sequence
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
from kubeling.cluster.archives.backup.volumes import Fleet, Roots, Volume, disowned, has_data, torn
from kubeling.cluster.archives.saved import objects
from kubeling.cluster.archives.saved.trees import Changed
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.holdings import Holdings

Stored = dict[str, bytes]
"""The values of a store, by their keys."""


def _listed(stored: Stored, plural: str) -> Iterator[tuple[bytes, Obj]]:
    prefix = f'{REGISTRY}{plural}/'
    return ((key.encode(), orjson.loads(value)) for key, value in stored.items() if key.startswith(prefix))


def real_nodes(stored: Stored) -> list[str]:
    """The names of the Nodes that have an agent."""
    return [name_of(node) for _, node in _listed(stored, 'nodes') if store_of_node(node) not in ('', SIMULATED_STORE)]


def has_other_stores(stored: Stored, store: str) -> bool:
    return any(store_of_node(node) not in ('', store, SIMULATED_STORE) for _, node in _listed(stored, 'nodes'))


def remote_volumes(stored: Stored, store: str) -> set[str]:
    """The names of the provisioned volumes that have data, and not in this volume store."""
    listed = _listed(stored, f'{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}')
    return {name_of(volume) for _, volume in listed if volume['spec']['store'] != store and has_data(volume)}


def move_to_store(stored: Stored, store: str) -> None:
    """Rewrite the objects as if all volumes were in one volume store."""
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


def hand_made(stored: Stored) -> list[Obj]:
    return [volume for _, volume in _listed(stored, 'persistentvolumes') if not store_of(volume)]


def record_holders(stored: Stored, holdings: Holdings) -> None:
    """Make the records of hand-made volumes name their places in a copy. Raises ClusterError, OSError."""
    volumes = dict(_listed(stored, 'persistentvolumes'))
    nodes, pods = ((obj for _, obj in _listed(stored, plural)) for plural in ('nodes', 'pods'))
    recorded = holdings.follow([*volumes.values()], nodes, pods)
    stored |= {key.decode(): objects.encode(volume) for key, volume in volumes.items() if name_of(volume) in recorded}


def fetch(
    fleet: Fleet, names: Collection[str], in_roots: Sequence[Roots], scratch: VolumeStore, ids: UserIdMode | None
) -> list[str]:
    """Copy volumes from their nodes as a backup does, and return warnings. Raises Changed, ClusterError, OSError.

    Each tree of hand-made volumes becomes the home of its name.
    """
    for name in names:
        if name not in fleet.volumes:
            raise Changed(f'volume {name} was deleted')
    receiver = _Receiver(scratch, ids)
    wanted: list[Volume | Roots] = [*(fleet.volumes[name] for name in names), *in_roots]
    outcomes = fleet.save(wanted, receiver)
    for volume in wanted:
        outcome = outcomes[volume.name]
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
    _volume: Volume | Roots = field(init=False)

    @property
    def _archive(self) -> Path:
        return self.scratch.root / '.archive'

    def begin(self, about: Obj) -> None:
        self._volume = (Roots if about['kind'] == Roots.kind else Volume).model_validate(about)
        self._archive.unlink(missing_ok=True)

    def write(self, data: bytes) -> None:
        with self._archive.open('ab') as archive:
            archive.write(data)

    def end(self, outcome: Obj) -> None:
        if 'error' in outcome:
            return
        volume = self._volume
        with self._archive.open('rb') as archive:
            home = self.scratch.home(volume.name)
            if isinstance(volume, Roots):
                unpack = partial(operations.unpack_roots, home, archive.fileno(), ids=self.ids)
            else:
                unpack = partial(operations.unpack, home, volume.size, archive.fileno(), ids=self.ids)
            try:
                self.notes += disowned(volume, RootCall(self.ids, unpack, fds=[archive.fileno()]).run_blocking())
            except ChildFailed as e:
                raise ClusterError(f'volume {volume} cannot be unpacked: {e}.') from e
