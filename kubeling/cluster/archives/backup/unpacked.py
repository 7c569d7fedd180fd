"""The store's snapshot and the volumes of a backup, between their unpacking and the end of a restore.

Irreversible: only what a restore has staged is deleted. The volumes that it replaces are set aside.
"""

import contextlib
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from kcore.bad_setting import BadSetting
from kcore.contracts.holders import NODE_FOLDER
from kcore.env import Env
from knode.images.door.directories import remove_tree
from knode.localvolumes import operations, ownership
from knode.localvolumes.store import VolumeStore, stream_operation
from knode.node.linux.inheritance import pass_nothing_on
from knode.node.linux.userns import UserIdMode
from kstore.ops import backup
from kubeling.cluster import holdings
from kubeling.cluster.archives.backup.file import Part
from kubeling.cluster.archives.backup.hand_made import UnpackedRoots
from kubeling.cluster.archives.backup.relocation import Relocation
from kubeling.cluster.archives.backup.volumes import UNUSED, HandMade, Roots, Volume, disowned
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.sandbox import is_traced
from kubeling.cluster.settings.systems import require_linux


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreOptions:
    name: str | None = None
    address: str | None = None
    nodes: int | None = None
    volumes: bool = True
    leave: frozenset[str] = frozenset()
    """Volumes that are not restored: by their names, their claims or their nodes."""


@dataclass(slots=True)
class Restored:
    layout: Layout
    volumes: list[Volume | HandMade] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


class Unpacked:
    """The unpacked parts of a backup, staged in the data directory until they replace the existing data."""

    def __init__(self, data: Path, options: RestoreOptions, env: Env) -> None:
        self._options = options
        self._env = env
        self._store = VolumeStore(Layout(data).volumes)
        self._waiting = VolumeStore(self._store.root / '.restoring')
        self._had_store = env.disk.exists(self._store.root)
        self._volumes: dict[str, Volume] = {}
        self._trees = data / 'run' / 'restoring'
        self._roots: list[tuple[Roots, UnpackedRoots]] = []
        self._moves: list[tuple[UnpackedRoots, dict[str, str]]] = []
        """The trees to put in place, each with the new names of its folders."""
        self._searched: set[tuple[str, str]] = set()
        """The stores and paths of which the restore has all data."""
        self._unused: set[str] = set()
        """The paths of the original's own machine that did not exist."""
        self._former = ''
        self._ids: UserIdMode | None = None
        self.snapshot = data / 'run' / 'restore.snapshot'
        self.notes: list[str] = []
        self.images: list[str] = []
        env.disk.mkdir(self.snapshot.parent)
        self.close()  # what a killed restore has left

    def close(self) -> None:
        self._env.disk.remove(self.snapshot)
        remove_tree(self._waiting.root)
        remove_tree(self._trees)
        if not self._had_store:
            with contextlib.suppress(OSError):  # it has volumes now, or was not needed
                self._store.root.rmdir()

    async def take(self, parts: Iterable[Part], layout: Layout, store: str) -> None:
        """Unpack the parts. store: the id of the volume store of the machine that has made the backup."""
        self._former = store
        unknown = set(self._options.leave)
        for part in parts:
            if part.about.get('kind') == 'store':
                self._env.disk.remove(self.snapshot)  # an attempt that the store has abandoned
                await backup.save(_stream(part.data), self.snapshot, self._env)
            elif part.about.get('kind') == Roots.kind:
                roots = Roots.of(part)
                unknown -= {*roots.nodes, *(name for one in roots.volumes for name in (one.name, one.owner))}
                if self._options.volumes and self._options.leave.isdisjoint(roots.nodes):
                    await self._unpack_roots(roots, part, layout)
            elif part.about.get('kind') == UNUSED:
                self._unused.update(map(str, part.about['paths']))
            elif part.about.get('kind') == Volume.kind:
                volume = Volume.of(part)
                names = {volume.name, volume.owner, *volume.nodes}
                unknown -= names
                if self._options.volumes and not names & self._options.leave:
                    await self._unpack(volume, part, layout)
            elif 'image' in part.about:
                self.images.append(str(part.about['image']))
            else:
                self.notes.append(str(part.about.get('text')))
        if unknown:
            raise ClusterError(f'--leave: the backup has no volume of {min(unknown)!r}; --check lists what it has.')

    async def _unpack(self, volume: Volume, part: Part, layout: Layout) -> None:
        require_linux('without --no-volumes, this restore')
        self._env.disk.mkdir(self._waiting.root)
        home = self._waiting.home(volume.name)
        self._ids = await self._env.disk.offload(self._ids_for, layout)
        outcome = await stream_operation(('unpack', home, volume.size), _stream(part.data), ids=self._ids)
        if 'error' in part.outcome:
            remove_tree(Path(home))
        elif 'error' in outcome:
            raise ClusterError(
                f'volume {volume} cannot be unpacked: {outcome["error"]}. Nothing has changed; '
                f'--leave {volume.name} restores the rest.'
            )
        else:
            self._volumes[volume.name] = volume
            self.notes += disowned(volume, outcome)

    async def _unpack_roots(self, roots: Roots, part: Part, layout: Layout) -> None:
        require_linux('without --no-volumes, this restore')
        self._env.disk.mkdir(self._trees)
        pass_nothing_on(self._trees)
        tree = self._trees / self._env.new_uid()
        self._ids = await self._env.disk.offload(self._ids_for, layout)
        outcome = await stream_operation(('unpack_roots', str(tree)), _stream(part.data), ids=self._ids)
        if 'error' in part.outcome:
            return
        if 'error' in outcome:
            raise ClusterError(
                f'the hand-made volumes {roots} cannot be unpacked: {outcome["error"]}. Nothing has changed.'
            )
        is_left = {one: not self._options.leave.isdisjoint((one.name, one.owner)) for one in roots.volumes}
        wanted = {one.path for one in roots.volumes if not is_left[one]}
        left = {one.path for one in roots.volumes if is_left[one]}
        self._roots.append((roots, UnpackedRoots.of(tree, roots.paths).without(left, wanted)))
        self._searched.update((roots.store, path) for path in wanted)
        self.notes += disowned(roots, outcome)

    def _ids_for(self, layout: Layout) -> UserIdMode | None:
        """`UserIdMode.TRACED` if the nodes will need their files' owners as notes; None for this user's real ids."""
        if ownership.recorded(self._store.root) is UserIdMode.RANGE:
            return None
        try:
            return UserIdMode.TRACED if is_traced(layout) else None
        except BadSetting:  # this machine cannot trace, so the cluster will have to start with another sandbox
            return None

    def destination(self, saved: Layout, done: Restored) -> Relocation:
        """Decide which volumes come here. A new store takes the id that a node of the same name had."""
        layout = done.layout
        nodes = [layout.node_name(n) for n in range(1, max(layout.settings.nodes, 1) + 1)]
        unpacked = [*self._volumes.values(), *(roots for roots, _ in self._roots)]
        known = (one.store for one in unpacked if not {*nodes}.isdisjoint(one.nodes))
        former = next(known, self._former if saved.node_name(1) in nodes else '')
        store = self._store.id() or former or self._env.new_uid()[-12:]
        coming = [one for one in unpacked if layout.settings.stores or one.store == store]
        bound = (one for one in unpacked if one not in coming)
        done.notes += [f'Volume {one} is not restored: the external store binds it to its machine.' for one in bound]
        self._volumes = {one.name: one for one in coming if isinstance(one, Volume)}
        self._roots = [(roots, tree) for roots, tree in self._roots if roots in coming]
        done.volumes += self._volumes.values()
        others = sorted({node for one in coming if one.store != store for node in one.nodes} - {*nodes})
        if others:
            done.notes.append(
                f'The volumes of {", ".join(others)} are on this machine now, as of the backup. If such a machine '
                'still has its newer data, restore again with --force --leave NAME before you start the cluster.'
            )
        gone = {saved.node_name(n) for n in range(layout.settings.nodes + 1, saved.settings.nodes + 1)}
        held = holdings.Holdings(
            store,
            former,
            holdings.folders_of(layout if layout.has_peers else saved) | holdings.folders_of(layout),
            (saved.settings, layout.settings),
            layout.data,
            has_looked=lambda of, path: self._has_looked(saved, of, path),
        )
        self._plan_roots(held, done)
        return Relocation(set(self._volumes), store, nodes, gone, holdings=held)

    def _has_looked(self, saved: Layout, store: str, path: str) -> bool:
        if holdings.machine_path(saved.settings, path):
            return store == self._former and path in self._unused
        return (store, path) in self._searched

    def _plan_roots(self, held: holdings.Holdings, done: Restored) -> None:
        """Choose the folders of the hand-made volumes. Those of other machines get folders of their own."""
        spare = holdings.spare_folders(done.layout.data)
        for roots, tree in self._roots:
            is_own = roots.store == held.former or roots.is_only_store
            folders = {name: name if is_own and NODE_FOLDER.fullmatch(name) else next(spare) for name in tree.found}
            self._moves.append((tree, folders))
            held.add(roots.store, tree.found, folders)
            paths = {path for ways in tree.found.values() for path in ways}
            done.volumes += [one for one in roots.volumes if one.path in paths and one not in done.volumes]

    async def put_in_place(self, done: Restored, relocation: Relocation) -> None:
        held = relocation.holdings
        assert held is not None
        if done.volumes or held.has_records:
            self._store.open(relocation.store)
            if self._ids is UserIdMode.TRACED:
                ownership.record_tracing(self._store.root)
        for tree, folders in self._moves:
            done.notes += await tree.put_in_place(done.layout.data, folders, self._ids, self._env)
        done.notes += held.notes()
        for volume in self._volumes.values():
            name = volume.name
            aside = self._store.aside(volume.name, self._env)
            if operations.put_in_place(self._waiting.home(name), self._store.home(name), aside)['kept']:
                done.notes.append(f'The earlier data of {volume} are kept in {aside}.')


async def _stream(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    for chunk in chunks:
        yield chunk
