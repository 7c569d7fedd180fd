"""Starts the real control plane of Kubernetes on loopback, for the twin, the chaos script and the benchmarks.

The launcher and the flags are those of `--control-plane upstream`. There is no supervisor, because a script must fail
when a program ends, and no bridge, because its add-ons would change the server that is compared.

side = Side('real', folder, stack)
start_api_server(side, start_etcd(side))
side.wait_until_ready()
start_manager(side)
"""

import contextlib
import functools
import http.client
import os
import shutil
import sys
from pathlib import Path

import psutil

from kclient.kubeconfig import load
from kcore.env import Env
from kcore.features.gates import DEFAULT
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf, kubeconfig
from kubeling.cluster.plan import TOKEN_KEY
from kubeling.cluster.settings.layout import API_SERVER, CONTROLLER_MANAGER, LOCALHOST, SCHEDULER
from kubeling.cluster.supervisor.launcher import launch
from kubeling.cluster.upstream.commands import ControlPlaneFlags, arguments
from tests.lab.etcd import EtcdMembers
from tests.lab.genuine import require_real_program
from tests.lab.rawclient import Client, Request
from tests.lab.waiting import until_sync
from tests.support.paths import ROOT
from tests.support.ports import free_port

INSTALL = 'micromamba create -p DIR -c conda-forge kubernetes-server=1.34.3 etcd'
SERVICE_CIDR = '127.96.0.0/16'
START_S = 120.0
SetupError = ClusterError
"""A control plane cannot start, or has ended."""


class Side:
    """A control plane: its directory, its certificates and its processes."""

    def __init__(self, name: str, folder: Path, stack: contextlib.ExitStack, programs: Path | None = None) -> None:
        self.name = name
        self.folder = folder / name
        self.authority = Authority(self.folder, Env.real())
        """The side's certificate authority. Its files are `ca.crt` and `ca.key` in `folder`."""
        self.token_key = self.authority.signing_key(TOKEN_KEY)
        self.kubeconfig = self.folder / 'kubeconfig'
        self.service_cidr = SERVICE_CIDR
        self.gates = DEFAULT
        """The release and the gates that the side serves."""
        self.api_addresses: list[str] = []
        """If several API processes share the kubeconfig's port: a further address of each, which it has alone."""
        self._stack = stack
        self._programs = programs
        self._processes: dict[str, psutil.Process] = {}

    @property
    def flags(self) -> ControlPlaneFlags:
        return ControlPlaneFlags(self.folder, self.service_cidr)

    def program(self, name: str) -> str:
        return program(name, self._programs)

    def pids(self) -> dict[str, int]:
        return {name: process.pid for name, process in self._processes.items()}

    def start(self, name: str, *command: str | Path) -> None:
        """Run a process until the side's stack closes. It logs to `<folder>/<name>.log`."""
        process = psutil.Process(launch(command, self.folder / f'{name}.log', ROOT))
        self._processes[name] = process
        self._stack.callback(_end, process)

    def check(self) -> None:
        """Raises SetupError if a process has ended."""
        for name, process in self._processes.items():
            if not wait_for_exit([process], 0):
                log = (self.folder / f'{name}.log').read_text(errors='replace')[-2000:]
                raise SetupError(f'{name} of the side "{self.name}" ended with {process.wait():d}:\n{log}')

    def client(self, user: Leaf | None = None) -> Client:
        """A new client of `user` or else of the administrator. Each request goes to the next API process.

        It is closed with the side's stack.
        """
        client = Client(_kubeconfig_of(self, user), self.gates, self.api_addresses)
        return self._stack.enter_context(contextlib.closing(client))

    def serving(self) -> tuple[int, Path, Path]:
        """A port, a certificate and a key for the API server. The kubeconfig is written for them."""
        port = free_port()
        certificate, key = self.authority.issue(Leaf('admin', 'admin', ('system:masters',)))
        servers = [f'https://127.0.0.1:{port}']
        self.kubeconfig.write_bytes(kubeconfig(servers, self.authority.certificate_pem, certificate, key, 'admin'))
        return port, *self.authority.ensure(Leaf('server', 'kube-apiserver', serves=('127.0.0.1',)))

    def wait_until_ready(self) -> None:
        client = self.client()
        paths = ('/readyz', '/api/v1/namespaces/default/services/kubernetes')
        processes = len(self.api_addresses) or 1

        def is_ready() -> bool:
            self.check()
            try:
                return all(client.send(Request('GET', path)).ok for path in paths for _ in range(processes))
            except OSError, http.client.HTTPException:
                return False

        what = f'the API server of the side "{self.name}"'
        until_sync(is_ready, within_s=START_S, every_s=0.2, what=what, failure=SetupError)


def _end(process: psutil.Process) -> None:
    with contextlib.suppress(psutil.NoSuchProcess):  # `check` has reaped it
        process.kill()
    process.wait()


@functools.cache  # so that its note is printed once
def program(name: str, folder: Path | None) -> str:
    """The path of one of upstream's programs. Raises SetupError, also if the program is Kubeling's.

    That of `folder` comes first, then the one that was installed with kube-apiserver: a system's own etcd is often
    too old for it. A note tells the user if that is not the one of the folder, or without a folder that of the PATH.
    """
    where = folder or 'the PATH'
    server = shutil.which('kube-apiserver', path=folder)
    named = shutil.which(name, path=folder)
    if folder and named:
        require_real_program(named)
        return named
    found = server and (shutil.which(name, path=Path(server).resolve().parent) or shutil.which(name))
    if not found:
        raise SetupError(f'{name} is not in {where}; run `{INSTALL}`, then pass --bin DIR/bin')
    require_real_program(found)
    if not named:
        print(f'{name} is not in {where}, so {found} is used', file=sys.stderr)
    elif not os.path.samefile(named, found):
        print(f'{found} came with kube-apiserver, so it is used and not {named}; --bin chooses', file=sys.stderr)
    return found


def start_etcd(side: Side, *flags: str, count: int = 1) -> str:
    """Start etcd's members, and return their URLs as kube-apiserver takes them."""
    members = EtcdMembers([side.program('etcd'), *flags], side.folder, count)
    for n in range(count):
        side.start(f'store-{n}', *members.argv(n))
    return ','.join(members.urls)


def start_api_server(side: Side, etcd_servers: str, *flags: str) -> None:
    """Start the real kube-apiserver. It publishes no endpoint, because it would refuse its own loopback address."""
    port, certificate, key = side.serving()
    side.authority.verifying_keys(TOKEN_KEY)
    usual = side.flags.api_server(port, (certificate, key), etcd_servers)
    usual |= {'advertise-address': LOCALHOST, 'endpoint-reconciler-type': 'none'}
    side.start('api', side.program(API_SERVER), *arguments(usual), *flags)


def start_manager(side: Side, *flags: str, user: Leaf | None = None) -> None:
    """Start kube-controller-manager, as `user` or else as the administrator."""
    usual = side.flags.controller_manager(_kubeconfig_of(side, user))
    side.start('manager', side.program(CONTROLLER_MANAGER), *arguments(usual), *flags)


def signing_flags(side: Side) -> tuple[str, ...]:
    """The flags with which a controller manager, the real one or ours, signs certificates."""
    return arguments(side.flags.signing())


def start_scheduler(side: Side, *flags: str, user: Leaf | None = None) -> None:
    """Start kube-scheduler, as `user` or else as the administrator."""
    usual = side.flags.scheduler(_kubeconfig_of(side, user))
    side.start('scheduler', side.program(SCHEDULER), *arguments(usual), *flags)


def _kubeconfig_of(side: Side, user: Leaf | None) -> Path:
    """The administrator's kubeconfig, or a new one for a user."""
    if user is None:
        return side.kubeconfig
    servers = load(side.kubeconfig, Env.real()).servers
    path = side.folder / f'{user.name}.kubeconfig'
    path.write_bytes(kubeconfig(servers, side.authority.certificate_pem, *side.authority.issue(user), user.user))
    return path
