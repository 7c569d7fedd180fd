"""`kctl cluster save`: writes the objects, volumes and images of a cluster, which may be running, to one file."""

import asyncio
import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO

import orjson

from kapi.release import record
from kapi.storage.base import Storage
from kapi.storage.cache import REGISTRY
from kapi.storage.compression import expanded
from kapi.storage.encryption import with_encryption
from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore import __version__, presence
from kcore.contracts.federation import NAMESPACE as HUB
from kcore.contracts.holders import held_path
from kcore.contracts.localvolumes import LOCALVOLUMES, directory_of, store_of
from kcore.contracts.registry import FOLDER
from kcore.env import Env
from kcore.env.disk import read_text
from kcore.features.choice import INHERITED_RELEASE, ReleaseChoice
from kcore.meta.objects import Obj, key_of, name_of
from kcore.statefile import read_state
from knode.images.door.directories import remove_tree
from knode.images.door.stored import METADATA, RECORDS, LayerStore, Records
from knode.localvolumes import ownership
from knode.localvolumes.roots import Selection
from knode.localvolumes.store import VolumeStore
from knode.localvolumes.trees import copy_tree
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from knode.node.machine import architecture
from kubeling.cluster import external_store, holdings
from kubeling.cluster.archives.backup.file import new_file
from kubeling.cluster.archives.backup.hand_made import UnpackedRoots
from kubeling.cluster.archives.backup.volumes import Fleet, Roots, has_data
from kubeling.cluster.archives.saved import elsewhere, file, hosted, objects, parts, pause, trees
from kubeling.cluster.archives.saved.copier import Job
from kubeling.cluster.archives.saved.file import SavedFile
from kubeling.cluster.archives.saved.files import names_of_nodes
from kubeling.cluster.archives.saved.index import AddressRanges
from kubeling.cluster.archives.saved.leaks import Found, Search
from kubeling.cluster.archives.saved.start import contents, machine_options, served_by
from kubeling.cluster.archives.saved.trees import Changed
from kubeling.cluster.archives.store import builtin
from kubeling.cluster.directory import intact, lock, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import ports
from kubeling.cluster.machines.roster import FILE as ROSTER_FILE
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.plan import SECRET_KEYS
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import CONFIG_FILE, Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.settings.stored import travelling
from kubeling.files import git_warning

ATTEMPTS = 3
"""The most attempts to save a cluster.

A save begins again if a volume changes although its pods are paused, as when another pod starts.
"""
PAGE_KEYS = 500
SLICES = f'{REGISTRY}discovery.k8s.io/endpointslices/'


def save(layout: Layout, path: Path, env: Env, say: Callable[[str], None]) -> list[str]:
    """Write the file, and return the lines to print. An earlier file stays unless all succeeds.

    Raises ClusterError, StorageError, OSError.
    """
    layout.settings.require_own_control_plane('`kctl cluster save`')
    if layout.data.stat().st_uid != os.geteuid():
        raise ClusterError(f'{layout.data} belongs to another user, who has to save it.')
    _require_replaceable(path)
    written: list[SavedFile] = []

    def verify(stream: BinaryIO) -> None:
        saved = SavedFile.of(path, stream.fileno())
        written.append(saved)
        saved.verify()
        with saved.reading(saved.index.objects) as source:
            for _ in objects.read(source, saved.index.objects.room):
                pass

    with lock.exclusive_lock(layout, env, say), new_file(Path(os.path.realpath(path)), env, verify) as stream:
        for attempt in range(1, ATTEMPTS + 1):
            try:
                saving = _Saving(layout, stream.fileno(), env)
                saving.write()
                break
            except Changed as e:
                if attempt == ATTEMPTS:
                    raise ClusterError(f'{e}, in {ATTEMPTS} attempts. Try it while the cluster is down.') from e
    holds = f'{path} ({max(path.stat().st_size / 1e6, 0.1):.1f} MB) holds {contents(written[0])}.'
    return [f'{holds} Its Secrets are not encrypted.', *saving.notes, *git_warning(path, 'Secrets')]


def _require_replaceable(path: Path) -> None:
    if not presence.exists(path):
        return
    if presence.is_file(path):
        with path.open('rb') as stream:
            if stream.read(len(file.MAGIC)) in {file.MAGIC, b''}:
                return
    raise ClusterError(f'{path} exists and is no saved cluster, so it is not replaced; name another file.')


@dataclass
class _Sources:
    """Where the data of a cluster's volumes are read."""

    scratch: VolumeStore
    """The copies from other machines."""
    own_roots: Selection
    remote: set[str] = field(default_factory=set)
    """The provisioned volumes of other machines."""
    other_roots: list[Selection] = field(default_factory=list)


@dataclass
class _Saving:
    """One attempt to write a cluster to the open file `fd`."""

    layout: Layout
    fd: int
    env: Env
    notes: list[str] = field(default_factory=list)
    _volumes: dict[str, int] = field(default_factory=dict)
    """The capacity of each volume that has data."""
    _lacking: set[str] = field(default_factory=set)
    """The hand-made volumes that have data, and not in the file."""

    @property
    def _store(self) -> VolumeStore:
        return VolumeStore(self.layout.volumes)

    def write(self) -> None:
        layout = self.layout
        env = self.env
        ids = self._ids()
        file.begin(self.fd)
        revision, choice, stored = asyncio.run(self._read_store())
        is_running = bool(supervisors.of(layout, env))
        settings = self._settings(stored)
        with self._scratch() as folder:
            fetched = self._fetch(stored, VolumeStore(folder), ids, is_running=is_running)
            part = parts.write(self.fd, partial(objects.write, self._kept(stored)))
            volumes = self._write_volumes(fetched, ids)
        images = asyncio.run(self._write_images(ids))
        if layout.has_peers:
            self._share_images(images['images'], settings, is_running=is_running)
        slices = (orjson.loads(value) for key, value in stored.items() if key.startswith(SLICES))
        index = {
            'kubeling': __version__,
            'time': env.clock.wall(),
            'architecture': architecture(),
            'revision': revision,
            'choice': choice,
            'settings': travelling(settings).by_name,
            'options': machine_options(layout),
            'ranges': AddressRanges.of(layout),
            'authority': self._authority(),
            'store': self._store.id(),
            'objects': part,
            **volumes,
            **images,
            'registry_port': layout.address('registry', 1)[1],
            'serving': sorted({*map(served_by, slices)} - {''}),
        }
        file.finish(self.fd, index)
        manifests = [n for n in range(1, layout.settings.nodes + 1) if env.disk.listdir(layout.manifests(n))]
        self.notes += (f'The static pods of {layout.manifests(n)} are not in the file.' for n in manifests)
        if env.disk.exists(layout.data / CONFIG_FILE):
            self.notes.append(f'The settings of components in {CONFIG_FILE} are not in the file; see --config.')

    def _settings(self, stored: elsewhere.Stored) -> ClusterSettings:
        """The settings of the copies. Each machine of a cluster of several becomes a node of the same name."""
        own = self.layout.settings
        counted = tuple(entry for entry in own.devices if '/' not in entry)
        settings = replace(own, stores=own.stores or ClusterSettings().stores, devices=counted)
        if not self.layout.has_peers:
            return settings
        names = tuple(dict.fromkeys([self.layout.node_name(1), *elsewhere.real_nodes(stored)]))
        return replace(settings, nodes=len(names), node_names=names)

    def _share_images(self, images: list[Obj], settings: ClusterSettings, *, is_running: bool) -> None:
        """Give this machine's images to all nodes of the copies, and name those that only other machines have."""
        for image in images:
            image['nodes'] = list(settings.node_names)
        server = Roster.load(self.layout, self.env).registry_server()
        if server and not settings.registry:
            self.notes.append(f'The registry is not in the file; save the cluster on {server}, which has it.')
        if is_running:
            with self._fleet() as fleet:
                left = set(fleet.loaded_images()) - {tag for image in images for tag in image['tags']}
            self.notes += (f'The image {name} is not in the file; load it on this machine.' for name in sorted(left))

    @contextlib.contextmanager
    def _fleet(self) -> Iterator[Fleet]:
        try:
            with contextlib.closing(Http(load(self.layout.kubeconfig, self.env), ())) as http:
                yield Fleet(http)
        except (ApiError, Unreachable) as e:
            raise ClusterError(f'the API does not list the volumes of the other machines: {e}.') from e

    def _ids(self) -> UserIdMode | None:
        """The user ids with which the nodes have written their files."""
        recorded = ownership.recorded(self._store.root)
        if recorded is UserIdMode.TRACED:
            return recorded
        best = userns.best_user_id_mode()
        if recorded is UserIdMode.RANGE and best is not UserIdMode.RANGE:
            raise ClusterError('the files of this cluster belong to a range of user ids, which this user has lost.')
        return UserIdMode.SINGLE if best is UserIdMode.RANGE and recorded is UserIdMode.SINGLE else best

    def _authority(self) -> str:
        return read_text(self.env.disk, self.layout.pki / 'ca.crt')

    async def _read_store(self) -> tuple[int, ReleaseChoice, elsewhere.Stored]:
        """All objects at one revision. A stopped cluster's members run in this process, on ports that are free."""
        layout = self.layout
        env = self.env
        running = bool(supervisors.of(layout, env))
        async with contextlib.AsyncExitStack() as stack:
            if layout.settings.stores and not running:
                intact.require_majority(layout, env)
                layout = self._copy_of_store(stack.enter_context(self._scratch()))
            driver: Storage = await (
                stack.enter_async_context(external_store.connected(layout.settings.storage, env))
                if layout.settings.storage
                else stack.enter_async_context(builtin.opened(layout, env, running=running))
            )
            storage = with_encryption(driver, layout.pki / SECRET_KEYS, env)
            page = await storage.list(REGISTRY, limit=PAGE_KEYS)
            items = [*page.items]
            revision = page.rv
            while page.remaining:
                page = await storage.list(REGISTRY, rv=revision, limit=PAGE_KEYS, after=items[-1].key)
                items += page.items
        choice = next((record.decode(item.value) for item in items if item.key == record.KEY), INHERITED_RELEASE)
        return revision, choice, {item.key: expanded(item.value) for item in items}

    def _copy_of_store(self, folder: Path) -> Layout:
        """Copy a stopped store into `folder`, and return the copy's layout.

        Starting the original would convert its files, which an earlier Kubeling version then cannot read.
        """
        layout = self.layout
        members = [layout.store_data(n) for n in range(1, layout.settings.stores + 1)]
        roster = Roster.of(layout, self.env)
        if roster and len(roster.servers) > 1:
            raise ClusterError('a cluster with several servers is saved while it runs; start this server.')
        markers = layout.data.glob('run/member-*')
        self.env.disk.mkdir(folder / 'run')
        for path in (layout.data / 'cluster.json', layout.data / ROSTER_FILE, layout.pki, *members, *markers):
            if presence.exists(path):
                copy_tree(os.path.realpath(path), str(folder / path.relative_to(layout.data)))
        if roster:  # it fixes the ports
            return replace(layout, data=folder)
        alone = replace(layout, data=folder).changed(override(nodes=0, apis=0, managers=0, registry=False))
        return ports.choose(alone, self.env, movable=True)

    def _kept(self, stored: elsewhere.Stored) -> Iterator[tuple[str, bytes]]:
        search = Search(self.layout, self.env)
        for key, value in stored.items():
            obj = orjson.loads(value)
            if objects.scrub(key, obj):
                plural = objects.plural_of(key)
                self._check(f'{obj.get("kind")} {key_of(obj)}', search.within(obj))
                self._look_at(plural, obj)
                yield key, objects.encode(obj)

    def _check(self, what: str, found: Found) -> None:
        if found.key:
            raise ClusterError(
                f'{what} has the key of {found.key}, which must not get into the file; delete it. '
                'The key may be in an annotation of `kubectl apply`, or in the record of a Helm release.'
            )
        if found.opens:
            self.notes.append(f'{what} has a client certificate. It opens {found.opens}, and none of the copies.')
        if found.is_partial:
            self.notes.append(f'{what} has more encoded data than were searched for keys of the cluster.')

    def _look_at(self, plural: str, obj: Obj) -> None:
        if plural == f'{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}' and has_data(obj):
            if obj['spec']['store'] != self._store.id():
                raise ClusterError(
                    f'volume {name_of(obj)} of {obj["spec"]["nodeName"]} is not in {self._store.root}. Other '
                    'volumes are saved while the cluster runs; if KNODE_VOLUME_DIR names their directory, set it here.'
                )
            self._volumes[name_of(obj)] = obj['spec']['size']
        elif plural == 'persistentvolumes' and not store_of(obj):
            if name_of(obj) in self._lacking or not holdings.is_in_root(obj, self.layout.settings):
                where = directory_of(obj) or 'not a directory'
                self.notes.append(f'The data of the hand-made volume {name_of(obj)} ({where}) are not in the file.')
        elif plural == 'namespaces' and name_of(obj) == HUB:
            raise ClusterError('this cluster is the hub of a federation, and each copy would control its members.')

    def _fetch(
        self, stored: elsewhere.Stored, scratch: VolumeStore, ids: UserIdMode | None, *, is_running: bool
    ) -> _Sources:
        """Find all volumes, copy those of other machines to `scratch`, and rewrite the objects for one machine."""
        layout = self.layout
        store = self._store.id()
        hand_made = elsewhere.hand_made(stored)
        paths = {str(path) for volume in hand_made if (path := held_path(volume))}
        in_roots = {str(held_path(volume)) for volume in hand_made if holdings.is_in_root(volume, layout.settings)}
        sources = _Sources(scratch, holdings.search(layout.data, sorted(in_roots)))
        searched = {(store, path) for path in (*in_roots, *holdings.never_made(layout.settings, paths))}
        held = holdings.Holdings(
            store, store, holdings.folders_of(layout), [layout.settings], has_looked=lambda *place: place in searched
        )
        held.add(store, sources.own_roots.found, {folder: folder for folder in sources.own_roots.found})
        if is_running and store:
            sources.remote = elsewhere.remote_volumes(stored, store)
            if sources.remote or (in_roots and elsewhere.has_other_stores(stored, store)):
                with self._fleet() as fleet:
                    others = [roots for roots in fleet.roots() if roots.store != store]
                    self.notes += elsewhere.fetch(fleet, sorted(sources.remote), others, scratch, ids)
                searched.update((roots.store, path) for roots in others for path in roots.paths)
                sources.other_roots = self._renamed(others, scratch, held)
        elsewhere.record_holders(stored, held)
        if is_running and store:
            elsewhere.move_to_store(stored, store)
        self._lacking = held.lacking
        return sources

    def _renamed(self, fetched: Sequence[Roots], scratch: VolumeStore, held: holdings.Holdings) -> list[Selection]:
        """Give the folders of other machines names that no folder of this one has."""
        spare = holdings.spare_folders(self.layout.data)
        selections = []
        for roots in fetched:
            tree = Path(scratch.home(roots.name))
            found = UnpackedRoots.of(tree, roots.paths).found
            folders = {folder: next(spare) for folder in found}
            renamed = tree.with_name(f'{tree.name}.renamed')
            self.env.disk.mkdir(renamed)
            for old, new in folders.items():
                self.env.disk.rename(tree / old, renamed / new)
            held.add(roots.store, found, folders)
            selections.append(Selection(str(renamed), {folders[old]: ways for old, ways in found.items()}))
        return selections

    def _write_volumes(self, sources: _Sources, ids: UserIdMode | None) -> dict[str, Any]:
        """Write the volumes, and return their fields of the index. Those of one machine are from one moment."""
        here = [name for name in self._volumes if name not in sources.remote]
        nodes = [self.layout.data / one.name for one in all_components(self.layout) if one.role == 'node']
        paths = [*map(self._store.data, here), *sources.own_roots.mounted]
        pack = partial(self._pack, self._store, here, [sources.own_roots], ids)
        volumes, roots = pause.while_paused(nodes, paths, pack, self.env)
        fetched = [name for name in self._volumes if name in sources.remote]
        more_volumes, more_roots = self._pack(sources.scratch, fetched, sources.other_roots, ids)
        return {'volumes': volumes | more_volumes, 'roots': roots + more_roots}

    def _pack(
        self, store: VolumeStore, names: list[str], selections: list[Selection], ids: UserIdMode | None
    ) -> tuple[dict[str, Obj], list[Obj]]:
        selections = [one for one in selections if one.found]
        jobs = [Job(f'volume {name}', 'volume', Path(store.data(name))) for name in names]
        jobs += [Job('a hand-made volume', 'volume', Path(one.directory), only=one.only) for one in selections]
        packed = iter(trees.pack(self.fd, jobs, ids))
        volumes = {name: {'part': next(packed), 'size': self._volumes[name]} for name in names}
        return volumes, [{'part': next(packed), 'paths': one.paths} for one in selections]

    async def _write_images(self, ids: UserIdMode | None) -> dict[str, Any]:
        """Write the layers and the registry. No node records an image or removes a layer meanwhile."""
        root = self.layout.data / 'images'
        layers = LayerStore(self.env, root, '', ids or UserIdMode.ROOT)
        self.env.disk.mkdir(root)
        async with layers.lock(RECORDS):
            images: dict[bytes, Obj] = {}
            for node in names_of_nodes(self.layout):
                for image in Records(self.env, root, node).stored():
                    if all(map(layers.has, image.chain)):
                        images.setdefault(orjson.dumps(image), asdict(image) | {'nodes': []})['nodes'].append(node)
                    else:
                        self.notes.append(f'{node} has lost files of the image {(*image.tags, image.id)[0]}.')
            chains = [*dict.fromkeys(chain for image in images.values() for chain in image['chain'])]
            jobs = [Job('a layer', 'layer', path, self._checksum(path)) for path in map(layers.path, chains)]
            packed = dict(zip(chains, trees.pack(self.fd, jobs, ids), strict=True))
        return {'images': [*images.values()], 'layers': packed, 'registry': self._write_registry(root / FOLDER, ids)}

    def _write_registry(self, root: Path, ids: UserIdMode | None) -> parts.Part | None:
        if not self.env.disk.exists(root):
            return None
        with self._scratch() as folder:
            try:
                hosted.gather(root, folder / FOLDER, self.env)
            except FileNotFoundError as e:
                raise Changed('the registry changed while it was read') from e
            return trees.pack(self.fd, [Job('the registry', 'files', folder / FOLDER)], ids)[0]

    @contextlib.contextmanager
    def _scratch(self) -> Iterator[Path]:
        """Yield an empty scratch directory, and remove it afterwards.

        What a killed save has left there is removed first.
        """
        folder = self.layout.data / 'run' / 'saving'
        remove_tree(folder)
        self.env.disk.mkdir(folder)
        try:
            yield folder
        finally:
            remove_tree(folder)

    def _checksum(self, layer: Path) -> int | None:
        return read_state(self.env.disk, layer.with_name(METADATA)).get('checksum')
