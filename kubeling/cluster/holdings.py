"""Makes the records of hand-made volumes (`kcore.contracts.holders`) follow a cluster that is restored or copied.

Afterwards a volume's record names the place that has its data. Data that have not come along keep or get a record too,
so that the volume's pods wait, and get no empty directory.
"""

import itertools
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path, PurePosixPath

from kcore.contracts import nodemounts
from kcore.contracts.holders import (
    ANY_STORE,
    HOLDER,
    NODE_FOLDER,
    Holder,
    folder_of_node,
    held_path,
    holder_of,
    roots_in,
)
from kcore.contracts.localvolumes import SIMULATED_STORE, STORE_KEY, claim_key, store_of_node
from kcore.contracts.machines import UID_LABEL
from kcore.meta.objects import Obj, get_path, labels_of, name_of, namespace_of
from kcore.meta.selectors import selects_node
from knode.localvolumes import roots
from knode.node.linux import userns
from knode.node.linux.asroot import ChildFailed, RootCall
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import NODES_MAX, ClusterSettings

FIRST_FOLDER = 'node-1'
HOSTNAME = 'kubernetes.io/hostname'


def claims_of(pod: Obj) -> set[str]:
    """The keys of the claims that a pod mounts. An ephemeral volume's is named as in k8s.io/component-helpers."""
    names = (
        f'{name_of(pod)}-{volume["name"]}'
        if 'ephemeral' in volume
        else get_path(volume, 'persistentVolumeClaim.claimName')
        for volume in pod['spec'].get('volumes') or ()
    )
    return {f'{namespace_of(pod)}/{name}' for name in names if name}


def is_bound(volume: Obj) -> bool:
    return bool(get_path(volume, 'status.phase') == 'Bound')


def reaches(node: Obj, volume: Obj) -> bool:
    """Whether a PersistentVolume's node affinity allows a Node."""
    required = get_path(volume, 'spec.nodeAffinity.required')
    return not required or selects_node(required, name_of(node), labels_of(node))


def machine_path(settings: ClusterSettings, path: str) -> Path | None:
    """The machine's own path for which a volume's path stands; None if it lies in the nodes' root directories."""
    if not settings.is_private:
        return Path(path)
    for mount in sorted(map(nodemounts.parse, settings.all_mounts), key=lambda mount: -len(mount.node)):
        if PurePosixPath(path).is_relative_to(mount.node):
            return mount.machine / Path(path).relative_to(mount.node)
    return None


def placed(volume: Obj) -> Holder | None:
    """The recorded holder of a volume, if that is one machine."""
    holder = holder_of(volume)
    return None if holder is None or holder.store == ANY_STORE else holder


def is_in_root(volume: Obj, settings: ClusterSettings) -> bool:
    """Whether the data of a hand-made volume lie in a node's root directory, if it has any."""
    path = held_path(volume)
    holder = placed(volume)
    return path is not None and bool(holder.folder if holder else not machine_path(settings, str(path)))


def never_made(settings: ClusterSettings, paths: Iterable[str]) -> list[str]:
    """Those of the volumes' paths that stand for paths of this machine which do not exist."""
    return [path for path in paths if (own := machine_path(settings, path)) and not os.path.lexists(own)]


def folders_of(layout: Layout) -> dict[str, str]:
    """The folder of each node of a data directory by its name, also of those that an earlier start had."""
    earlier = (folder.name for folder in layout.data.glob('node-*') if NODE_FOLDER.fullmatch(folder.name))
    numbers = {*range(1, layout.settings.nodes + 1), *(int(name.removeprefix('node-')) for name in earlier)}
    most = 1 if layout.has_peers else NODES_MAX
    return {layout.node_name(n): f'node-{n}' for n in sorted(numbers) if n <= most}


def spare_folders(data: Path) -> Iterator[str]:
    """Unused names of folders that no node can ever have, for the root directories of other machines."""
    names = (f'node-{n}' for n in itertools.count(NODES_MAX + 1))
    return (name for name in names if not os.path.lexists(data / name))


def search(directory: Path, paths: Sequence[str], folders: Sequence[str] | None = None) -> roots.Selection:
    """Look for volumes' paths in the roots of a data directory, or of these folders. Raises ClusterError, OSError."""
    real = os.path.realpath(directory)
    folders = list(roots_in(directory)) if folders is None else folders
    if not (paths and folders):
        return roots.Selection(real, {})
    try:
        result = RootCall(userns.best_user_id_mode(), partial(roots.find, real, folders, paths)).run_blocking()
    except ChildFailed as e:
        raise ClusterError(f"the nodes' root directories cannot be searched: {e}.") from e
    return roots.Selection(real, result['found'])


@dataclass
class Holdings:
    """What is known of the data of hand-made volumes after a cluster has come to a machine."""

    store: str
    """The id of this machine's volume store."""
    former: str = ''
    """The id of the store whose place that takes."""
    folders: Mapping[str, str] = field(default_factory=dict)
    """The folders of the nodes whose place this machine takes, by the nodes' names."""
    settings: Sequence[ClusterSettings] = ()
    """The settings of the original and of this cluster, which tell the paths that are a machine's own."""
    directory: Path | None = None
    """This machine's data directory, if it may have had the data already."""
    carried: dict[Holder, Holder] = field(default_factory=dict)
    """The new place of each root directory that has come along."""
    found: dict[str, set[Holder]] = field(default_factory=dict)
    """For each path, the former places of the root directories that have brought it."""
    has_looked: Callable[[str, str], bool] = lambda store, path: True
    """Whether a store is known to have no further data at a path."""
    lacking: set[str] = field(default_factory=set, init=False)
    """The bound volumes with a record whose data have not come along. `follow` fills it."""
    has_records: bool = field(default=False, init=False)
    """Whether `follow` has met a volume with a record."""
    _present: roots.Found | None = field(default=None, init=False)

    def add(self, store: str, found: roots.Found, folders: Mapping[str, str]) -> None:
        """Note what has come along from a store. folders: the new name of each of its folders."""
        for folder, ways in found.items():
            self.carried[Holder(store, folder)] = Holder(self.store, folders[folder])
            for path in ways:
                self.found.setdefault(path, set()).add(Holder(store, folder))

    def follow(self, volumes: Sequence[Obj], nodes: Iterable[Obj], pods: Iterable[Obj]) -> dict[str, bool]:
        """Rewrite the records of PersistentVolumes. Raises ClusterError, OSError.

        Returns the names of those with a record, each with whether its data have come along.
        """
        held = [(volume, str(held_path(volume))) for volume in volumes if held_path(volume)]
        if not held or self.store in {'', SIMULATED_STORE}:
            return {}
        real = {name: self._like_node(name) for name in self.folders}  # a folder outlives its Node
        real |= {name_of(node): node for node in nodes if store_of_node(node) not in {'', SIMULATED_STORE}}
        own = {self.former, *(store_of_node(node) for name, node in real.items() if name in self.folders)}
        users: dict[str, list[Obj]] = {}
        for pod in pods:
            for claim in claims_of(pod) if pod['spec'].get('nodeName') in real else ():
                users.setdefault(claim, []).append(real[pod['spec']['nodeName']])
        if self._present is None:
            unplaced = [path for volume, path in held if not (placed(volume) or self._is_machines(path))]
            self._present = search(self.directory, unplaced).found if self.directory else {}
        outcome = {}
        for volume, path in held:
            allowed = [node for node in real.values() if reaches(node, volume)]
            old = placed(volume) or self._inferred(volume, path, users.get(claim_key(volume), []), allowed, own)
            if old is None:
                continue
            sources = self.found.get(path, set())
            has_come = old in sources or (old.store == ANY_STORE and bool(sources))
            new = self.carried[old] if old in sources else self._here(old, own)
            volume['metadata'].setdefault('annotations', {})[HOLDER] = str(new)
            outcome[name_of(volume)] = has_come
            if is_bound(volume) and not has_come:
                self.lacking.add(name_of(volume))
        self.has_records = bool(outcome)
        return outcome

    def _like_node(self, name: str) -> Obj:
        return {'metadata': {'name': name, 'labels': {HOSTNAME: name, STORE_KEY: self.former or self.store}}}

    def _is_machines(self, path: str) -> bool:
        return any(machine_path(settings, path) for settings in self.settings)

    def _here(self, place: Holder, own: Collection[str]) -> Holder:
        return place._replace(store=self.store) if place.store in own else place

    def _place(self, node: Obj) -> Holder:
        named = '' if UID_LABEL in labels_of(node) else folder_of_node(node)  # a machine has only its first folder
        return Holder(store_of_node(node), self.folders.get(name_of(node)) or named or FIRST_FOLDER)

    def _inferred(
        self, volume: Obj, path: str, users: Sequence[Obj], allowed: Sequence[Obj], own: Collection[str]
    ) -> Holder | None:
        """The former holder of a volume whose record names no place; None if it has no data, or a node can find them.

        A node searches only its own machine, and only the roots that the volume's new node affinity allows.
        """
        recorded = holder_of(volume)
        is_machines = self._is_machines(path)
        present = {folder for folder, ways in (self._present or {}).items() if path in ways}
        having = set() if is_machines else set(self.found.get(path, ()))
        having |= {place for place in map(self._place, allowed) if place.store in own and place.folder in present}
        has_affinity = bool(get_path(volume, 'spec.nodeAffinity.required'))
        if has_affinity:
            having &= set(map(self._place, allowed))
        choice = sorted(having.intersection(map(self._place, users)) or having)
        if choice and (has_affinity or (len(choice) == 1 and not recorded)):
            return choice[0]
        unread = {self._place(node) for node in users or allowed if not self.has_looked(store_of_node(node), path)}
        if recorded or choice or (present and not has_affinity) or not (unread and is_bound(volume)):
            return recorded
        place = min(unread, key=lambda place: (place.store not in own, place))
        return Holder(place.store) if is_machines else place

    def notes(self) -> list[str]:
        """Name the volumes whose data have not come along."""
        if not self.lacking:
            return []
        return [
            f'The data of these hand-made volumes do not come from the file: {", ".join(sorted(self.lacking))}. '
            f'Their pods wait unless the data are in place. `kctl annotate pv NAME {HOLDER}-` gives them up.'
        ]
