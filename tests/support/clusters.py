"""Clusters of real processes, started and stopped the way a person does it."""

import itertools
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.lab.localcluster import KCTL, OFFLINE, up_words
from tests.support.kubectl import KUBECTL, KUBECTLS
from tests.support.ports import port_base

COMMAND_TIMEOUT_S = 90
CLIENT_PORTS = 32768
"""The kernel's ephemeral ports begin here. A UDP socket on such a port is a client that waits for answers."""


def command_line(process: psutil.Process) -> str:
    """A process's command line; empty if it has ended since it was listed."""
    try:
        return ' '.join(process.cmdline())
    except psutil.NoSuchProcess:
        return ''


PRIVATE = ('--pod-network', 'private')
LOOPBACK = ('--pod-network', 'loopback')
IS_PRIVATE = not os.environ.get('KUBELING_TEST_LOOPBACK')
MODE = PRIVATE if IS_PRIVATE else LOOPBACK
"""The flags of the clusters whose tests hold in both modes: those of containers and of several machines."""


class LocalCluster:
    """A data directory, its ports, and the commands that a person would type."""

    def __init__(self, data: Path, port_base: int) -> None:
        self.data = data
        self.port_base = port_base
        self.settings: dict[str, str] = {}
        """Environment variables that configure the components."""
        self.prefix: tuple[str, ...] = ()
        """The command by which `kctl` is started."""
        self.kubectl_path = KUBECTL

    def use_default_kubeconfig(self) -> None:
        """Let the commands find `~/.kube/config`."""
        self.settings['KUBECONFIG'] = ''

    @property
    def environment(self) -> dict[str, str]:
        home = self.data.parent / 'home'
        home.mkdir(exist_ok=True)
        path = f'{Path(sys.executable).parent}:{os.environ["PATH"]}'
        return {
            'PATH': path,
            'HOME': str(home),
            'KUBECONFIG': str(self.data / 'kubeconfig'),
            'KAPI_AUDIT_LOG_PATH': str(self.data.parent / 'audit.log'),
            'KAPI_AUDIT_POLICY_FILE': str(self._tell_all()),
            'KUBELING_IN': 'here',
            **OFFLINE,
            **self.settings,
        }

    def _tell_all(self) -> Path:
        """Write an audit policy that records all it may, for the search for secrets after the run."""
        policy = self.data.parent / 'audit-policy.yaml'
        if not policy.exists():
            policy.write_text('{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: RequestResponse}]}')
        return policy

    def run(self, *argv: str, check: bool = True, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            argv,
            cwd=self.data.parent,  # in the checkout they would find the `.kubeling` of `./scripts/up`
            env=self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=COMMAND_TIMEOUT_S,
        )
        if check and done.returncode != 0:
            raise AssertionError(f'{" ".join(argv)}: exit code {done.returncode}\n{done.stdout}\n{done.stderr}')
        return done

    def kctl(self, *argv: str, check: bool = True, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        return self.run(*self.prefix, *KCTL, *argv, check=check, stdin=stdin)

    def kubectl(self, *argv: str, check: bool = True, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        return self.run(self.kubectl_path, *argv, check=check, stdin=stdin)

    def up(self, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.kctl(*up_words(self.data, '--port-base', str(self.port_base), *flags), check=check)

    def down(self) -> subprocess.CompletedProcess[str]:
        return self.kctl('cluster', 'down', '--data-dir', str(self.data))

    def kill(self, who: str, signal: str = 'KILL') -> str:
        return self.kctl('cluster', 'kill', who, '--data-dir', str(self.data), '--signal', signal).stdout

    def get(self, *what: str) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.kctl('get', *what, '-o', 'json').stdout)
        return found

    def processes(self) -> list[psutil.Process]:
        """Everything alive that belongs to this data directory: components, shims, containers."""
        mine = []
        for process in psutil.process_iter():
            try:
                text = ' '.join(process.cmdline()) + str(process.environ().get('KUBELING_DATA', ''))
                held = [f.path for f in process.open_files()]
            except psutil.Error:
                continue
            if process.pid != os.getpid() and (str(self.data) in text or any(str(self.data) in f for f in held)):
                mine.append(process)
        return mine

    def listening(self) -> set[tuple[str, int]]:
        """All addresses and ports at which those processes can be reached."""
        sockets = [s for p in self.processes() for s in p.net_connections('inet') if not s.raddr]
        return {tuple(s.laddr) for s in sockets if s.status == psutil.CONN_LISTEN or s.laddr.port < CLIENT_PORTS}


@pytest.fixture(scope='session')
def port_bases() -> Iterator[Iterator[int]]:
    """Port bases for clusters that several tests share. Each stays reserved until the end of the run."""
    with ExitStack() as reserved:
        yield (reserved.enter_context(port_base()) for _ in itertools.count())


@pytest.fixture
def new_cluster(tmp_path: Path) -> Iterator[Callable[[], LocalCluster]]:
    """Makes clusters of a test's own; whatever still runs at its end is stopped."""
    numbers = itertools.count()

    def stop(cluster: LocalCluster) -> None:
        if (cluster.data / 'cluster.json').exists():
            cluster.down()

    def make() -> LocalCluster:
        cluster = LocalCluster(tmp_path / f'cluster-{next(numbers)}', stack.enter_context(port_base()))
        stack.callback(stop, cluster)
        return cluster

    with ExitStack() as stack:
        yield make


@pytest.fixture(scope='package')
def cluster(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    """One cluster that the tests of a worker share; each test works in a namespace of its own."""
    shared = LocalCluster(tmp_path_factory.mktemp('shared') / 'cluster', next(port_bases))
    shared.up()
    yield shared
    shared.down()


@pytest.fixture
def namespace(cluster: LocalCluster, request: pytest.FixtureRequest) -> Iterator[str]:
    name = re.sub(r'[^a-z0-9]+', '-', request.node.name.lower()).strip('-')[-50:].strip('-')
    manifest = {'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': name}}
    cluster.kctl('create', '-f', '-', stdin=json.dumps(manifest))
    yield name
    cluster.kctl('delete', 'namespace', name, '--wait=false')


@pytest.fixture(params=KUBECTLS)
def each_kubectl(
    request: pytest.FixtureRequest, cluster: LocalCluster
) -> Callable[..., subprocess.CompletedProcess[str]]:
    """Runs a command with each kubectl version found on the machine."""

    def run(*argv: str, check: bool = True, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        return cluster.run(request.param, *argv, check=check, stdin=stdin)

    return run
