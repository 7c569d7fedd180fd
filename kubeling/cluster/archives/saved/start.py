"""`kctl cluster up --from`: makes a data directory of a saved cluster, and starts it.

All is unpacked beside its place, and moved there just before `cluster.json` is written. A failure until then leaves
nothing. After `kill -9` the next attempt removes the rest.

Irreversible: a start is undone only if the directory had no `cluster.json`, and only entries that were not there before
are removed.
"""

import asyncio
import contextlib
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from kclient.api import Client
from kclient.kubeconfig import load
from kcore import gitignore, imports, presence
from kcore.bad_setting import BadSetting
from kcore.contracts.holders import roots_in
from kcore.counts import counted
from kcore.env import Env
from kcore.ip import join_ranges
from kcore.meta.gvk import ENDPOINTSLICES, PODS, Resource
from kcore.meta.objects import Obj, get_path, is_pod_finished, is_pod_ready, key_of, labels_of, namespace_of
from knode.images.door.directories import remove_tree
from knode.localvolumes.store import VolumeStore
from knode.node.linux.inheritance import pass_nothing_on
from knode.node.linux.userns import UserIdMode
from knode.node.machine import architecture
from kubeling.cluster import release
from kubeling.cluster.archives.saved import consent
from kubeling.cluster.archives.saved.file import SavedFile, shown
from kubeling.cluster.archives.saved.files import SavedFiles, ids_of_new_nodes, names_of_nodes, unpack_roots
from kubeling.cluster.directory import claims
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork
from kubeling.cluster.lifecycle import launch, ports
from kubeling.cluster.lifecycle.preparation import check_ports
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.reports.waiting import START_TIMEOUT_S, seen
from kubeling.cluster.settings import network, protection, reach, stored
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings, family_option
from kubeling.cluster.settings.overrides import Overrides, override

STAGE = '.unpacking'
NAMED_MAX = 3


@dataclass(slots=True)
class Origin:
    """The file from which a new cluster starts. Its methods raise ClusterError and OSError."""

    file: SavedFile
    trust: bool
    data: Path
    durable: bool = True
    """Whether the cluster must survive a power cut."""
    env: Env = field(default_factory=Env.real)
    _progress: Progress = field(init=False)
    _had_directory: bool = field(init=False)

    def settings(self, given: Overrides, progress: Progress) -> Overrides:
        """The settings of the copy: the file's, where the user has given none."""
        self._progress = progress
        self._had_directory = self.env.disk.exists(self.data)
        index = self.file.index
        saved = self.file.index.settings
        _require_new(self.data, self.env)
        if given.values.storage:
            raise ClusterError('--from fills the built-in store; `kctl store move` moves the objects afterwards.')
        own = stored.travelling(saved)
        if self.trust and not consent.passes_programs_on(self.file):
            own = own.without('machine_programs')
        if not self.trust:
            nodes = 0 if 'nodes' in given else saved.nodes
            simulated = 0 if 'simulated_nodes' in given else saved.simulated_nodes
            consent.require(self.file, [*consent.of_sizes(self.file), *consent.of_nodes(nodes, simulated)])
            strict = ClusterSettings(machine_programs='refuse')
            own |= protection.tightening(saved, strict).where(lambda setting: setting.travels)
        settings = own | given
        if settings.values.is_private and saved.is_private:
            settings = override(ip_family=family_option(index.ranges.families)) | settings
            ranges = override(
                pod_range=join_ranges(index.ranges.pods), service_range=join_ranges(index.ranges.services)
            )
            known = reach.networks()
            if not any(one.overlaps(other) for one in (*index.ranges.pods, *index.ranges.services) for other in known):
                with contextlib.suppress(ClusterError):  # they do not fit the options, so the cluster takes others
                    network.chosen(Layout(self.data), ranges | settings)
                    settings = ranges | settings
        try:
            choice = index.choice.after(given.release)
        except BadSetting as e:
            raise ClusterError(f'{e}.') from None
        return settings | override(
            kubernetes_version=choice.release, feature_gates=choice.feature_gates, runtime_config=choice.runtime_config
        )

    @contextlib.contextmanager
    def launched(
        self, layout: Layout, env: Env, lock: int, say: Callable[[str], None], *, owner: int | None, movable: bool
    ) -> Iterator[tuple[Layout, int]]:
        """Create the cluster from the file, and start it as `launch.launched` does.

        After the block, wait for its pods and Services.
        """
        _require_new(layout.data, env)
        with contextlib.ExitStack() as stack:
            with _undone(layout, env, keep_directory=self._had_directory):
                with (
                    claims.address_lock()
                ):  # the objects get the addresses, so no other cluster may take them meanwhile
                    layout = ports.choose(layout, env, movable=movable)
                    stack.enter_context(claims.held(layout, env))
                check_ports(layout, all_components(layout))
                network.require_namespaces(layout)
                began = self._progress.elapsed_s
                ready = self._create(layout)
            say(f'✓ {self.file.path}: {contents(self.file)}  {self._progress.elapsed_s - began:.1f} s')
            with launch.launched(layout, env, lock, say, owner=owner, movable=False) as started:
                stack.close()
                yield started
                asyncio.run(self._await_workloads(layout, ready))
        for note in self._notes(layout):
            print(f'! {note}', file=sys.stderr)

    def _create(self, layout: Layout) -> set[str]:
        file = self.file
        env = self.env
        stage = layout.data / 'run' / STAGE
        store = VolumeStore(layout.volumes)
        members = [layout.store_data(n) for n in range(1, layout.settings.stores + 1)]
        moves = {stage / path.name: path for path in (layout.data / 'images', *members)}
        moves |= {store.root / STAGE / name: store.root / name for name in file.index.volumes}
        for path in (*moves.values(), *(roots_in(layout.data).values() if file.index.roots else ())):
            if env.disk.listdir(path):
                raise ClusterError(f'{path} is in the way of the new cluster; move it, or name another directory.')
        file.verify()
        store_id = store.id() or file.index.store
        nodes = names_of_nodes(layout)
        inspector = None if self.trust else inspector_of(file, layout)

        def fill() -> set[str]:
            with imports.quickly():
                from kubeling.cluster.archives.saved.members import create  # noqa: PLC0415 — a supervisor's forks would inherit it

            return create(file, layout, (store_id, store.root), inspector=inspector, folder=stage, env=env)

        with _emptied(stage, env), _emptied(store.root / STAGE, env):
            env.disk.mkdir(stage / 'images')
            consent.require_room(file, (stage, file.index.objects.room * (layout.settings.stores + 1)))
            with SavedFiles(file, store.root / STAGE, stage / 'images', nodes, env).unpacking(
                _ids(layout), sync=self.durable
            ):
                ready = in_a_fork(fill)
            asyncio.run(unpack_roots(file, layout.data, _ids(layout), env, sync=self.durable))
            if store_id:
                store.open(store_id)
            for unpacked, path in moves.items():
                env.disk.rename(unpacked, path)
            layout.save(env)
        return ready

    async def _await_workloads(self, layout: Layout, ready: set[str]) -> None:
        """Wait until pods and Services are as ready as they were. The cluster is usable without, so this only warns."""
        services = set(
            self.file.index.serving if layout.settings.nodes and 'controllers' not in layout.settings.without else ()
        )

        def pods_left(pods: list[Obj]) -> set[str]:
            return {key_of(pod) for pod in pods if not (is_pod_ready(pod) or is_pod_finished(pod))} & ready

        def services_left(slices: list[Obj]) -> set[str]:
            return services - set(map(served_by, slices))

        async with Client(load(layout.kubeconfig, self.env), self.env, user_agent='kctl') as client:
            if not ready or await self._await(client, 'pods Ready again', PODS, pods_left):
                await self._await(client, 'Services have their endpoints', ENDPOINTSLICES, services_left)

    async def _await(
        self, client: Client, what: str, resource: Resource, left: Callable[[list[Obj]], set[str]]
    ) -> bool:
        keys: list[str] = []

        def done(found: list[Obj]) -> bool:
            keys[:] = left(found)
            return not keys

        try:
            await self._progress.wait(what, seen(client, resource, None, done), timeout_s=START_TIMEOUT_S)
        except TimeoutError:
            names = ', '.join(map(shown, sorted(keys)[:NAMED_MAX]))
            if len(keys) > NAMED_MAX:
                names += ', …'
            print(f'! Not ready after {START_TIMEOUT_S:g} s: {names}. `kctl why` explains it.', file=sys.stderr)
        return not keys

    def _notes(self, layout: Layout) -> Iterator[str]:
        index = self.file.index
        lost = [option for option in index.options if option not in machine_options(layout)]
        if lost:
            yield f'The saved cluster had {shown(" ".join(lost))}. Give such options again if its pods need them.'
        if index.images and not _ids(layout):
            yield 'The images of the file were left out, because this machine gives containers no namespaces.'
        elif index.images and index.architecture != architecture():
            yield f'The images of the file are for {index.architecture}, and this machine is {architecture()}.'


def _ids(layout: Layout) -> UserIdMode | None:
    return ids_of_new_nodes(layout.settings.sandbox, layout.data)


def inspector_of(file: SavedFile, layout: Layout) -> consent.Inspector:
    return consent.Inspector(
        file.index.choice,
        has_processes=True,
        is_private=layout.settings.is_private,
        allows_programs=layout.settings.machine_programs == 'allow',
        has_namespaces=_ids(layout) not in {None, UserIdMode.TRACED},
    )


def served_by(endpoint_slice: Obj) -> str:
    """The key of the Service to which a controller's slice gives a ready endpoint; empty if it gives none."""
    labels = labels_of(endpoint_slice)
    endpoints = endpoint_slice.get('endpoints') or ()
    is_written = labels.get('endpointslice.kubernetes.io/managed-by', '').endswith('-controller.k8s.io')
    if not (is_written and any(get_path(endpoint, 'conditions.ready') for endpoint in endpoints)):
        return ''
    return f'{namespace_of(endpoint_slice)}/{labels.get("kubernetes.io/service-name")}'


def machine_options(layout: Layout) -> list[str]:
    """The options that name a port, a path or a server. They do not follow a file."""
    files = tuple(entry for entry in layout.settings.devices if '/' in entry)
    own = Overrides.of(layout.settings) | override(devices=files)
    left = own.only('published', 'mounts', 'devices', 'registry_mirrors', 'insecure_registries')
    of_api = own.only(*(name for name in protection.FILES if own.by_name[name]))
    return [shown(option) for option in (*left.list_options(), *protection.as_options(of_api))]


def contents(file: SavedFile) -> str:
    index = file.index
    volumes = len(index.volumes) + sum(len(roots.paths) for roots in index.roots or ())
    counts = {'volume': volumes, 'image': len({image.id for image in index.images})}
    return 'the objects, ' + ' and '.join(counted(count, noun) for noun, count in counts.items())


def _require_new(data: Path, env: Env) -> None:
    if env.disk.exists(data / 'cluster.json'):
        raise ClusterError(
            f'--from makes a new cluster, and {data} holds one. Leave --from out to start that one, '
            'or name another --data-dir, or run `kctl cluster delete` first.'
        )


@contextlib.contextmanager
def _emptied(directory: Path, env: Env) -> Iterator[None]:
    """Create or empty a directory for the block, and remove it afterwards."""
    remove_tree(directory)
    env.disk.mkdir(directory)
    pass_nothing_on(directory)
    try:
        yield
    finally:
        remove_tree(directory)


@contextlib.contextmanager
def _undone(layout: Layout, env: Env, *, keep_directory: bool) -> Iterator[None]:
    """If the block fails, remove what it has added to the data directory."""
    data = layout.data
    run = layout.data / 'run'
    before = {*data.iterdir(), *run.iterdir()}
    try:
        yield
    except BaseException:
        release.forget(layout, env)
        for path in sorted({*data.iterdir(), *run.iterdir()} - before, reverse=True):
            remove_tree(path) if presence.is_dir(path) else path.unlink()
        with contextlib.suppress(OSError):  # it has other files
            run.rmdir()
            own = [gitignore.FILE, '.lock'] if gitignore.is_ours(env.disk, data) else ['.lock']
            if env.disk.listdir(data) == own:
                for name in own:
                    (data / name).unlink()
                if not keep_directory:
                    data.rmdir()
        raise
