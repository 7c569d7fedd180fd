"""A cluster in a temporary directory that ends with the process that uses it.

A second process, the keeper, runs the cluster in a session of its own. The two share a socket. The keeper cleans up
when the socket closes, and the user's process cleans up when the keeper has died. So either one may get SIGKILL.
"""

import asyncio
import json
import logging
import os
import shutil
import signal
import socket
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import psutil

from kcore import imports, presence
from kcore.contracts.capabilities import NO_IMAGES
from kcore.contracts.gaps import GAP_DIRECTORY_VARIABLE
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kcore.tasks import causes
from knode.images.door.directories import remove_tree, temporary_directory
from knode.node.errors import os_text
from kubeling.cluster import pull_cache, release
from kubeling.cluster.access import covered, environment, foreground
from kubeling.cluster.access.addresses import target_of
from kubeling.cluster.directory import lock, supervisors
from kubeling.cluster.directory.processes import stop_trees
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import launch, preparation
from kubeling.cluster.reports import status
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.layout import TEST_PORT_BASE, Layout
from kubeling.cluster.settings.model import PROGRAMS_VARIABLE
from kubeling.cluster.settings.overrides import Overrides, override, with_implied
from kubeling.cluster.supervisor import fresh
from kubeling.cluster.supervisor.pod_ends import kill_pods
from kubeling.gaps import TEST_CLUSTERS, GapReport, new_collection
from kubeling.guard import children
from kubeling.guard.addresses import launcher
from kubeling.guard.addresses.targets import Target
from kubeling.guard.discovery import find_own_cluster, servers_in, without_servers
from kubeling.guard.home import links
from kubeling.guard.own import ALLOW_VARIABLE
from kubeling.guard.variables import with_guard

MARK = 'KUBELING_RUN_DIR'
"""The environment variable that identifies the command's processes, also those whose parent has exited."""
_HOME = 'home'
"""The command's home folder, if the user's has a kubeconfig that no filter can cover."""
_REMEDY = f'Let it load the kubeconfig of KUBECONFIG, or set {ALLOW_VARIABLE}=1. See `kctl help own-cluster`.'
_Started = tuple[Path, Target | None]
"""A cluster's kubeconfig and its private addresses."""


@dataclass
class Throwaway:
    simulated: bool
    given: Overrides
    logs: Path | None
    """The directory that gets a copy of the components' logs at the end."""
    source: Path | None = None
    """The saved cluster that this one is a copy of."""
    trust: bool = False
    _env: Env = field(default_factory=Env.real)

    def __getstate__(self) -> dict[str, object]:
        """The part of this object that a keeper in a new interpreter needs."""
        return {name: value for name, value in vars(self).items() if name not in ('_env', '_socket')}

    def __enter__(self) -> Throwaway:
        self._folder = temporary_directory().resolve()
        self._command: list[psutil.Process] = []
        self._socket, theirs = socket.socketpair()
        self._keeper = os.fork()
        if not self._keeper:
            self._socket.close()
            if sys.platform != 'linux':
                fresh.execute(partial(self._resume, theirs.fileno()), [theirs.fileno()])
            self._keep(theirs)
        theirs.close()
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()
        os.waitpid(self._keeper, 0)
        if presence.exists(self._folder):
            self._end_command()
            try:
                self._remove()
            except OSError as e:  # the command's exit code matters more
                print(f'kubeling: {e}', file=sys.stderr)

    def wait_until_ready(self) -> dict[str, str]:
        """Wait for the cluster, guard its addresses, and return the command's environment. Raises ClusterError."""
        with self._socket.makefile() as lines:
            outcome, _, detail = lines.readline().rstrip('\n').partition(' ')
        if outcome != 'ready':
            raise ClusterError(detail or 'the cluster ended during its start.')
        ready = json.loads(detail)
        if ready['target']:
            launcher.set_targets([Target.from_json(ready['target'])])
        own = {'USE_EXISTING_CLUSTER': 'true', MARK: str(self._folder), GAP_DIRECTORY_VARIABLE: ready['collection']}
        layout = Layout.load(self._folder, self._env)
        if layout and layout.settings.registry:
            own['KUBELING_REGISTRY'] = layout.registry_host
        if layout and layout.settings.is_upstream:  # a suite that creates its own cluster must not fall back to ours
            own[PROGRAMS_VARIABLE] = layout.settings.control_plane_dir
        variables = environment.child_environment(Path(ready['kubeconfig'])) | own
        found = without_servers(find_own_cluster(os.environ), servers_in(ready['kubeconfig']))
        self._own = found._replace(report=str(self._folder / 'refused'))
        return variables if not found.servers or variables.get(ALLOW_VARIABLE) else with_guard(variables, self._own)

    def run(self, argv: Sequence[str], variables: Mapping[str, str]) -> int:
        """Run the command, for which `~/.kube/config` is this cluster's. Returns its exit code. Raises OSError."""
        is_allowed = variables.get(ALLOW_VARIABLE)
        cover = None if is_allowed else children.cover_for(variables, self._own.files, self._folder / 'covers')
        with covered.command(argv, cover, self._folder / _HOME) as line:
            for descriptor in line.descriptors:
                os.set_inheritable(descriptor, True)
            return foreground.run(line.argv, variables, self._adopt)

    def check_command(self, argv: Sequence[str], variables: Mapping[str, str]) -> None:
        """Raise ClusterError if the command line selects the user's own cluster."""
        named = self._own.named_by(argv, os.environ)
        if named and not variables.get(ALLOW_VARIABLE):
            raise ClusterError(f'the command selects your own cluster: {named}. {_REMEDY}')

    def refusals(self) -> str:
        """The message about the command's attempts to reach the user's own cluster; empty if it has made none."""
        attempts = dict.fromkeys(children.take_refusals(self._own.report))
        lines = ('the command tried to reach your own cluster. Kubeling refused', *(f'  {one}' for one in attempts))
        return '\n'.join((*lines, _REMEDY)) if attempts else ''

    def _adopt(self, pid: int) -> None:
        """Have the process `pid` ended with the cluster, even if it clears its environment."""
        with suppress(ConnectionError):
            self._socket.sendall(b'%d\n' % pid)

    def finish(self) -> GapReport:
        """Let the keeper end what the command has left running, and return what the clusters did not check."""
        with suppress(OSError), self._socket.makefile() as lines:  # a keeper that has died is reported below
            self._socket.shutdown(socket.SHUT_WR)
            outcome, _, detail = lines.readline().partition(' ')
            if outcome == 'gaps':
                return GapReport(**json.loads(detail))
        return GapReport(errors=['the cluster ended before the command'])

    def _resume(self, peer: int) -> NoReturn:
        self._env = Env.real()
        self._keep(socket.socket(fileno=peer))

    def _keep(self, peer: socket.socket) -> NoReturn:
        try:
            os.setsid()
            for number in foreground.FORWARDED_SIGNALS:  # a CI runner signals all processes; the command ends first
                signal.signal(number, lambda *_: None)
            try:
                with suppress(ConnectionError):
                    self._serve(peer)
            finally:
                with suppress(OSError):  # the user's process tries again, and reports a failure
                    self._remove()
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)

    def _serve(self, peer: socket.socket) -> None:
        try:
            with self._started() as (kubeconfig, target):
                collection = new_collection(self._folder)
                ready = {'kubeconfig': str(kubeconfig), 'collection': str(collection), 'target': target}
                peer.sendall(f'ready {json.dumps(ready)}\n'.encode())
                for line in peer.makefile():
                    with suppress(psutil.NoSuchProcess):
                        self._command.append(psutil.Process(int(line)))
                self._end_command()
            report = TEST_CLUSTERS.report  # a simulated cluster has added its gaps, and removed its own directory
            report.add_cluster(self._env.disk, self._folder)
            report.add_collection(self._env.disk, collection)
            peer.sendall(f'gaps {json.dumps(asdict(report))}\n'.encode())
        except* ClusterError as e:
            kept = str(self.logs or 'the directory of --logs')
            text = ' '.join(str(causes(e)[0]).replace(str(self._folder / 'logs'), kept).split())
            peer.sendall(f'failed {text}\n'.encode())

    @contextmanager
    def _started(self) -> Iterator[_Started]:
        given = override(stores=1, port_base=TEST_PORT_BASE) | self.given
        if self.source or self.simulated:
            with_implied(given).values.require_own_control_plane('--from' if self.source else '--pods simulated')
        origin = None
        progress = Progress(self._env, quiet=True)
        with ExitStack() as stack:
            try:
                if self.source:
                    with imports.quickly():
                        from kubeling.cluster.archives.saved import file, start  # noqa: PLC0415

                    saved = stack.enter_context(file.opened(self.source))
                    origin = start.Origin(saved, self.trust, self._folder, durable=False)
                    given = origin.settings(given, progress)
                requested = given.release
                layout = preparation.layout_for(self._folder, given, self._env, has_pods_here=not self.simulated)
                release.leave(layout, requested, self._env, new=True)
                started = stack.enter_context(
                    _simulated(layout, requested, self.source, self.trust, 'pod_network' in self.given)
                    if self.simulated
                    else _processes(layout, self._env, progress, origin.launched if origin else launch.launched)
                )
            except OSError as e:
                raise ClusterError(f'{os_text(e)}.') from e
            yield started

    def _end_command(self) -> None:
        left = stop_trees([*self._command, *self._marked()], signal.SIGTERM)
        stop_trees([*left, *self._marked()], signal.SIGKILL)

    def _marked(self) -> Iterator[psutil.Process]:
        began = psutil.Process().create_time()
        for pid in psutil.pids():
            with suppress(psutil.Error):
                process = psutil.Process(pid)
                if process.create_time() >= began and process.environ().get(MARK) == str(self._folder):
                    yield process

    def _remove(self) -> None:
        """Delete the cluster. Its data are not needed again, so neither components nor pods get a grace period."""
        try:
            if not self.simulated:
                stop_trees(supervisors.of(Layout(self._folder), self._env).values(), signal.SIGKILL)
                for node in self._folder.glob('node-*/'):
                    kill_pods(node, self._env)
            links.keep_new_entries(self._folder / _HOME, Path.home())
            if self.logs and presence.exists(self._folder / 'logs'):
                for log in (self._folder / 'logs').iterdir():
                    shutil.copy(log, self.logs)
        except OSError as e:
            print(f'kubeling: {e}', file=sys.stderr)
        finally:
            remove_tree(self._folder)


@contextmanager
def _processes(
    layout: Layout, env: Env, progress: Progress, launched: Callable[..., AbstractContextManager[tuple[Layout, int]]]
) -> Iterator[_Started]:
    os.environ.update(pull_cache.variables())  # this is the keeper, whose environment the nodes inherit
    owner, _open_until_exit = os.pipe()
    with (
        lock.exclusive_lock(layout, env) as held,
        launched(layout, env, held, progress.say, owner=owner, movable=True) as (placed, reports),
    ):
        launch.wait_until_up(placed, reports, env, progress)
    if 'registry' in placed.settings.image_sources:
        for table in asyncio.run(status.capabilities(placed, env)):
            if NO_IMAGES in table:
                print(f'kubeling: this cluster runs no images of registries.\n{table}', file=sys.stderr)
    yield layout.kubeconfig, target_of(placed)


@contextmanager
def _simulated(
    layout: Layout, requested: RequestedChoice, source: Path | None, trust: bool, names_network: bool
) -> Iterator[_Started]:
    with imports.quickly():
        from kubeling.testing import Cluster, UsageError  # noqa: PLC0415 — imports every component

    tempfile.tempdir = str(layout.data)
    layout.log('cluster').parent.mkdir()
    logging.basicConfig(
        filename=layout.log('cluster'), level=logging.INFO, format='%(asctime)s %(name)s %(message)s', force=True
    )
    api: dict[str, Any] = {
        'feature_gates': requested.feature_gates or (),
        'runtime_config': requested.runtime_config or (),
    }
    settings = {'api': api}
    if layout.settings.is_private:
        api['service_cidr'] = layout.settings.service_range
        settings['manager'] = {'cluster_cidr': layout.settings.pod_range}
    with ExitStack() as stack:
        try:
            made = Cluster(
                time='real',
                settings=settings,
                devices=layout.settings.devices,
                nodes=layout.settings.nodes,
                stores=layout.settings.stores,
                kubernetes=requested.release or '',
                pod_network=layout.settings.pod_network if names_network else None,
                from_file=source,
                trust=trust,
            )
            running = stack.enter_context(made)
        except UsageError as e:
            raise ClusterError(str(e)) from e
        yield running.kubeconfig, made._world.site.target
