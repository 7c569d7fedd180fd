"""Starts the two API servers on loopback: the real one with its etcd, and ours with its storage in memory.

With `--api-processes`, ours is several processes that share a port and a store member.
"""

import argparse
import contextlib
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from kcore.bad_setting import BadSetting
from kcore.features.gates import Gates, gates_of
from kubeling.cluster.settings.model import API_PROCESSES_MAX
from kubeling.cluster.upstream.commands import ISSUER
from kubeling.cluster.upstream.programs import version_of
from tests.lab.rawclient import Request
from tests.lab.upstream import SERVICE_CIDR, SetupError, Side, start_api_server, start_etcd
from tests.support.ports import free_port
from tests.twin.clients import real_version


def _release_of(side: Side, *, running: bool) -> str:
    """The release of the real server, such as `1.34`."""
    if not running:
        return version_of(side.program('kube-apiserver')).rpartition('.')[0]
    about = side.client().send(Request('GET', '/version')).body
    minor = about.get('emulationMinor') or about['minor']
    return f'1.{minor.rstrip("+")}'  # some distributions mark their builds so


def _gate_flags(gates: Gates) -> list[str]:
    return ['--feature-gates', ','.join(gates.settings)] if gates.settings else []


def _start_real(side: Side) -> None:
    clients = start_etcd(side, '--unsafe-no-fsync')
    start_api_server(side, clients, '--emulated-version', side.gates.release, *_gate_flags(side.gates))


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
def new_side(name: str, programs: Path | None) -> Iterator[Side]:
    """Yield a side in a temporary directory. Its processes are ended before the directory is removed."""
    with tempfile.TemporaryDirectory(prefix='kubeling-twin-') as folder, contextlib.ExitStack() as stack:
        yield Side(name, Path(folder), stack, programs)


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
    with new_side('real', programs) as real, new_side('ours', programs) as ours:
        real.service_cidr = ours.service_cidr = services
        if existing:
            real_version(existing, with_nodes=False)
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
