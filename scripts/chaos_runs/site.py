"""The machine of `scripts/chaos --cluster`, and the ways to reach the cluster on it."""

import contextlib
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import psutil

from kclient.blocking.http import Http
from kclient.kubeconfig import load
from kcore.env import Env
from scripts.chaos_runs.contents import REGISTRY_PORT, image
from scripts.chaos_runs.disk import Disk
from tests.lab.cluster import until
from tests.lab.localcluster import ON_LOOPBACK
from tests.lab.machines import LabError, Machine
from tests.support.registry.server import RegistryServer

NODES = ('node-1', 'node-2')


class Site:
    """One machine with its disk, its registry and its cluster."""

    def __init__(self, machine: Machine, stores: int, api_processes: int, variables: Mapping[str, str]) -> None:
        """variables: for the environment of the cluster, where they set flags of its components."""
        self.machine = machine
        self.disk = Disk(machine)
        self._stores = stores
        self._api_processes = api_processes
        self._data = self.disk.inside / 'cluster'
        for node in NODES:  # the disk will cover these; the guard finds the nodes' control groups by them
            (self._data / node).mkdir(parents=True)
        self._environment = {'KUBECONFIG': str(self._data / 'kubeconfig'), 'KUBELING_IMAGE_SOURCES': 'registry'}
        self._environment |= {**ON_LOOPBACK, **variables}  # the pods' journal is a hostPath of all nodes
        self._image = image()
        self._registry = contextlib.ExitStack()

    @property
    def data(self) -> Path:
        return self.disk.outside / 'cluster'

    def outside(self, path: str) -> Path:
        """The path at which this process finds a path of the machine."""
        return Path(f'/proc/{self.machine.pid}/root{path}')

    def __enter__(self) -> Site:
        self._equip()
        return self

    def __exit__(self, *_: object) -> None:
        with self._registry:
            self.cluster('down')  # it has control groups, which outlive the machine

    def _equip(self) -> None:
        self.disk.mount()
        with self.machine.network():
            self._registry.enter_context(RegistryServer(self._image, REGISTRY_PORT))

    def reboot(self) -> None:
        self._registry.close()
        self.machine.kill()
        self.machine.boot()
        self._equip()

    def shell(self, line: str) -> str:
        return self.machine.run('sh', '-c', line, env=self._environment).stdout

    def cluster(self, *words: str, prefix: tuple[str, ...] = ()) -> str:
        """Run `kctl cluster`. Returns its output if it fails."""
        argv = (*prefix, 'kctl', 'cluster', *words, '--data-dir', self._data)
        done = self.machine.run(*argv, env=self._environment, check=False, timeout=300)
        return done.stdout + done.stderr if done.returncode else ''

    def kctl(self, *words: str) -> None:
        """Run another command of `kctl` that takes the data directory. Raises LabError."""
        self.machine.run('kctl', *words, '--data-dir', self._data, env=self._environment)

    def up(self, *prefix: str) -> str:
        return self.cluster('up', f'--stores={self._stores}', f'--api-processes={self._api_processes}', prefix=prefix)

    def begin_up(self) -> None:
        self.machine.start('kctl', 'cluster', 'up', '--data-dir', self._data, env=self._environment, log='up.log')

    @contextlib.contextmanager
    def api(self) -> Iterator[Http]:
        access = load(self.data / 'kubeconfig', Env.real())
        with self.machine.network(), contextlib.closing(Http(access, ())) as http:
            yield http

    @contextlib.contextmanager
    def each_api(self) -> Iterator[dict[str, Http]]:
        """A connected client of each API process, by the process's name. Raises LabError."""
        clients: dict[str, Http] = {}
        with contextlib.ExitStack() as stack:

            def reaches_all() -> bool:
                before = _own_ports()
                client = stack.enter_context(self.api())
                client.get('/version')
                (port,) = _own_ports() - before
                clients.setdefault(self._server_of(port), client)
                return len(clients) == self._api_processes

            stack.enter_context(self.machine.network())
            until('a connection to each API process', reaches_all)
            yield clients

    def _server_of(self, port: int) -> str:
        """The name of the API process to which Linux has given the connection from this port. Raises LabError."""
        sockets = self.shell(f'ss --no-header --tcp --numeric --processes dport = :{port}')
        found = re.search(r'"(api-\d+)', sockets)
        if not found:
            raise LabError(f'no API process has the connection from the port {port}: {sockets}')
        return found[1]

    def count(self, command: tuple[str, ...]) -> int:
        """The number of processes with this command line."""
        found = 0
        for process in psutil.Process(self.machine.pid).parent().children(recursive=True):
            with contextlib.suppress(psutil.Error):
                found += tuple(process.cmdline()) == command
        return found


def _own_ports() -> set[int]:
    """The local ports of this process's connections, but for those of the registry."""
    return {connection.laddr.port for connection in psutil.Process().net_connections('tcp')} - {REGISTRY_PORT}
