"""Starts the two API servers on loopback: the real one with its etcd, and ours with its storage in memory.

With `--api-processes`, ours is several processes that share a port and a store member.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates, gates_of
from kcore.tasks import BadSetting
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf, kubeconfig
from kubeling.cluster.settings.model import API_PROCESSES_MAX
from scripts.comparison.client import Client, Request
from tests.support.ports import free_port

ROOT = Path(__file__).resolve().parents[2]
INSTALL = 'micromamba create -p DIR -c conda-forge kubernetes-server=1.34.3 etcd'
SERVICE_CIDR = '127.96.0.0/16'
ISSUER = 'https://kubernetes.default.svc.cluster.local'
START_S = 120.0


class SetupError(Exception):
    """The comparison cannot run."""


class Side:
    """A control plane: its directory, its certificates and its processes."""

    def __init__(self, name: str, folder: Path, stack: contextlib.ExitStack, programs: Path | None = None) -> None:
        self.name = name
        self.folder = folder / name
        self.authority = Authority(self.folder, Env.real())
        """The side's certificate authority. Its files are `ca.crt` and `ca.key` in `folder`."""
        self.token_key = self.authority.signing_key('sa')
        self.kubeconfig = self.folder / 'kubeconfig'
        self.service_cidr = SERVICE_CIDR
        self.gates = DEFAULT
        """The release and the gates that the side serves."""
        self.api_addresses: list[str] = []
        """If several API processes share the kubeconfig's port: a further address of each, which it has alone."""
        self._stack = stack
        self._programs = programs
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def program(self, name: str) -> str:
        return program(name, self._programs)

    def pids(self) -> dict[str, int]:
        return {name: process.pid for name, process in self._processes.items()}

    def start(self, name: str, *command: str | Path) -> None:
        """Run a process until the comparison ends. It logs to `<folder>/<name>.log`."""
        environment = {key: value for key, value in os.environ.items() if not key.lower().endswith('_proxy')}
        with (self.folder / f'{name}.log').open('wb') as log:
            process = subprocess.Popen(
                command, cwd=ROOT, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._processes[name] = process
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)

    def check(self) -> None:
        """Raises SetupError if a process has ended."""
        for name, process in self._processes.items():
            if process.poll() is not None:
                log = (self.folder / f'{name}.log').read_text(errors='replace')[-2000:]
                raise SetupError(f'{name} of the side "{self.name}" ended with {process.returncode}:\n{log}')

    def client(self) -> Client:
        """A new client, which is closed when the comparison ends. Each request goes to the next API process."""
        return self._stack.enter_context(contextlib.closing(Client(self.kubeconfig, self.gates, self.api_addresses)))

    def serving(self) -> tuple[int, Path, Path]:
        """A port, a certificate and a key for the API server. The kubeconfig is written for them."""
        port = free_port()
        certificate, key = self.authority.issue(Leaf('admin', 'admin', ('system:masters',)))
        servers = [f'https://127.0.0.1:{port}']
        self.kubeconfig.write_bytes(kubeconfig(servers, self.authority.certificate_pem, certificate, key, 'admin'))
        return port, *self.authority.ensure(Leaf('server', 'kube-apiserver', serves=('127.0.0.1',)))

    def wait_until_ready(self) -> None:
        client = self.client()
        deadline = time.monotonic() + START_S
        paths = ('/readyz', '/api/v1/namespaces/default/services/kubernetes')
        processes = len(self.api_addresses) or 1
        while time.monotonic() < deadline:
            self.check()
            with contextlib.suppress(OSError, http.client.HTTPException):
                if all(client.send(Request('GET', path)).ok for path in paths for _ in range(processes)):
                    return
            time.sleep(0.2)
        raise SetupError(f'the API server of the side "{self.name}" is not ready after {START_S:.0f} s')


def program(name: str, folder: Path | None) -> str:
    """The path of one of upstream's programs. One that was installed with kube-apiserver is preferred."""
    server = shutil.which('kube-apiserver', path=folder)
    found = server and (shutil.which(name, path=Path(server).resolve().parent) or shutil.which(name))
    if found:
        return found
    raise SetupError(f'{name} is not in {folder or "the PATH"}; run `{INSTALL}`, then pass --bin DIR/bin')


def _release_of(side: Side, *, running: bool) -> str:
    """The release of the real server, such as `1.34`."""
    if running:
        about = side.client().send(Request('GET', '/version')).body
        text = f'v1.{about.get("emulationMinor") or about["minor"]}'
    else:
        command = [side.program('kube-apiserver'), '--version']
        text = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    found = re.search(r'v(1\.\d+)', text)
    if found:
        return found[1]
    raise SetupError(f'kube-apiserver names no release: {text!r}')


def _gate_flags(gates: Gates) -> list[str]:
    return ['--feature-gates', ','.join(gates.settings)] if gates.settings else []


def _start_real(side: Side) -> None:
    clients, peers = (f'http://127.0.0.1:{free_port()}' for _ in range(2))
    side.start(
        'etcd',
        side.program('etcd'),
        *('--data-dir', side.folder / 'etcd'),
        '--unsafe-no-fsync',
        *('--listen-client-urls', clients),
        *('--advertise-client-urls', clients),
        *('--listen-peer-urls', peers),
        *('--initial-advertise-peer-urls', peers),
        *('--initial-cluster', f'default={peers}'),
    )
    start_api_server(side, clients, '--emulated-version', side.gates.release, *_gate_flags(side.gates))


def start_api_server(side: Side, etcd_servers: str, *flags: str) -> None:
    """Start the real kube-apiserver."""
    port, certificate, key = side.serving()
    verifying = side.folder / 'sa.pub'  # kube-apiserver finds no public key in a PKCS #8 file
    public = load_pem_private_key(side.token_key.read_bytes(), None).public_key()
    verifying.write_bytes(public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    side.start(
        'api',
        side.program('kube-apiserver'),
        *('--etcd-servers', etcd_servers),
        *('--secure-port', str(port)),
        *('--bind-address', '127.0.0.1'),
        *('--advertise-address', '127.0.0.1'),
        *('--endpoint-reconciler-type', 'none'),
        *('--tls-cert-file', certificate),
        *('--tls-private-key-file', key),
        *('--client-ca-file', side.authority.file),
        *('--service-account-key-file', verifying),
        *('--service-account-signing-key-file', side.token_key),
        *('--service-account-issuer', ISSUER),
        *('--service-cluster-ip-range', side.service_cidr),
        *('--authorization-mode', 'Node,RBAC'),
        *('--enable-admission-plugins', 'NodeRestriction'),
        '--allow-privileged',
        *flags,
    )


def start_ours(side: Side, service_cidr: str, processes: int = 1) -> None:
    """Start our API server."""
    port, certificate, key = side.serving()
    command: tuple[str | Path, ...] = (
        sys.executable,
        *('-m', 'kapi'),
        *('--listen', f'127.0.0.1:{port}'),
        *('--tls-cert', certificate),
        *('--tls-key', key),
        *('--client-ca', side.authority.file),
        *('--service-account-signing-key-file', side.token_key),
        *('--service-account-issuer', ISSUER),
        *('--service-cidr', service_cidr),
        *('--history-retention-s', '0'),
        *('--kubernetes-version', side.gates.release),
        *_gate_flags(side.gates),
    )
    if processes == 1:
        side.start('api', *command, '--storage=memory://')
        return
    store = f'127.0.0.1:{free_port()}'
    side.start('store', sys.executable, '-m', 'kstore', f'--listen={store}', f'--data-dir={side.folder / "store"}')
    command += (f'--storage=kstore://{store}', '--permit-port-sharing')
    side.api_addresses = [f'127.0.0.1:{free_port()}' for _ in range(processes)]
    for number, address in enumerate(side.api_addresses, 1):
        side.start(f'api-{number}', *command, f'--common-listen={address}')


def service_cidr(side: Side) -> str:
    answer = side.client().send(Request('GET', '/apis/networking.k8s.io/v1/servicecidrs/kubernetes'))
    return ','.join(answer.body['spec']['cidrs'])


def add_flags(parser: argparse.ArgumentParser) -> None:
    """The flags whose values `both` takes."""
    parser.add_argument('--bin', type=Path, metavar='DIR', help='where kube-apiserver and etcd are; default: the PATH')
    parser.add_argument(
        '--real', type=Path, metavar='KUBECONFIG', help='use this throwaway cluster instead of starting one'
    )
    parser.add_argument('--emulate', default='', metavar='1.NN', help='let kube-apiserver emulate an earlier release')
    parser.add_argument('--feature-gates', default='', metavar='A=true,…', help='gates for both API servers')
    add_api_processes(parser)


def add_api_processes(parser: argparse.ArgumentParser) -> None:
    """Add the flag `--api-processes`."""

    def number(text: str) -> int:
        if not 1 <= int(text) <= API_PROCESSES_MAX:
            raise argparse.ArgumentTypeError(f'it takes 1 to {API_PROCESSES_MAX}')
        return int(text)

    about = "processes that share the port of Kubeling's API server (1)"
    parser.add_argument('--api-processes', type=number, default=1, metavar='N', help=about)


@contextlib.contextmanager
def both(
    programs: Path | None = None,
    existing: Path | None = None,
    *,
    calibrate: bool = False,
    release: str = '',
    gates: Sequence[str] = (),
    services: str = SERVICE_CIDR,
    api_processes: int = 1,
) -> Iterator[tuple[Side, Side]]:
    """Yield the real API server and ours, ready and without controllers.

    `existing` is the kubeconfig of a running real one.

    Ours serves the real one's release, which is its own or the `release` that it emulates. `gates` are set on both.
    To `calibrate` the comparison, a second real server takes the place of ours.
    """
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='kubeling-twin-')))
        real = Side('real', folder, stack, programs)
        ours = Side('ours', folder, stack, programs)
        real.service_cidr = ours.service_cidr = services
        if existing:
            real.kubeconfig = existing
        try:
            real.gates = ours.gates = gates_of(release or _release_of(real, running=bool(existing)), gates)
        except BadSetting as error:
            raise SetupError(str(error)) from error
        if not existing:
            _start_real(real)
        if calibrate:
            _start_real(ours)
        else:
            start_ours(ours, service_cidr(real) if existing else services, api_processes)
        for side in (real, ours):
            side.wait_until_ready()
        yield real, ours
