"""A node's name server beside CoreDNS, which serves the same cluster. The CPU time is that of the server alone.

CoreDNS has the plugins of kubeadm's configuration that a name of the cluster passes. That excludes its cache.
"""

import contextlib
import itertools
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.breadth.rows import NoPeer, Row, command, cpu_of, sizes
from bench.common import Settings
from bench.control_plane.planes import wait_for
from bench.control_plane.wires import WrongAnswer
from kcore.env import Env
from knode.network.dns import messages, wire
from kubeling.cluster.settings.layout import DNS_PORT, Layout
from tests.lab import localcluster
from tests.lab.rawclient import Client, Request
from tests.support.ports import free_port

IN_FLIGHT = 8
QUERIES = 2_000
ANSWER_S = 10
SERVICES = 'default.svc.cluster.local'
COREFILE = """\
.:{port} {{
    bind 127.0.0.1
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {kubeconfig}
        pods insecure
        ttl 30
    }}
    prometheus 127.0.0.1:{metrics}
    loadbalance
}}
"""


@dataclass(frozen=True)
class NameServer:
    address: tuple[str, int]
    pid: int

    def ask(self, queries: Sequence[bytes]) -> set[tuple[str, int]]:
        """Send queries by UDP, and return each code and number of records that an answer has. Raises OSError."""
        found = set()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.settimeout(ANSWER_S)
            client.bind((self.address[0], 0))  # an agent answers only addresses of its cluster
            client.connect(self.address)
            for query in queries[:IN_FLIGHT]:
                client.send(query)
            for _, query in itertools.zip_longest(queries, queries[IN_FLIGHT:]):
                answer = client.recv(messages.UDP_BYTES_MAX)
                found.add((messages.code(answer), wire.HEADER.unpack_from(answer)[3]))
                if query:
                    client.send(query)
        return found

    def knows(self, name: str, records: int) -> bool:
        try:
            return self.ask([_query(name, 'A')]) == {('NOERROR', records)}
        except ConnectionRefusedError:
            return False

    def cpu_of(self, queries: Callable[[], Sequence[bytes]], expected: tuple[str, int]) -> float:
        def work() -> None:
            if (found := self.ask(queries())) != {expected}:
                raise WrongAnswer(f'{self.address} answered with {found}, not with {expected}')

        return cpu_of(work, [self.pid])


def _query(name: str, kind: str) -> bytes:
    return messages.question(name, kind, messages.UDP_BYTES_MAX)


@contextlib.contextmanager
def _coredns(program: str, data: Path) -> Iterator[NameServer]:
    port = free_port()
    corefile = data.with_name('Corefile')
    corefile.write_text(COREFILE.format(port=port, metrics=free_port(), kubeconfig=data / 'kubeconfig'))
    with subprocess.Popen([program, '-quiet', '-conf', corefile], stdout=subprocess.DEVNULL) as process:
        try:
            yield NameServer(('127.0.0.1', port), process.pid)
        finally:
            process.kill()


def _publish(data: Path, headless: Sequence[int]) -> str:
    """Create the Service `web`, whose address is returned, and a headless one for each number of endpoints."""
    ports = [{'name': 'http', 'port': 80}]
    with contextlib.closing(Client(data / 'kubeconfig')) as client:

        def create(name: str, **spec: str) -> str:
            service = {'metadata': {'name': name}, 'spec': {'ports': ports, **spec}}
            made = client.send(Request('POST', '/api/v1/namespaces/default/services', service))
            return str(made.body['spec']['clusterIP'])

        address = create('web')
        for count in headless:
            name = f'of-{count}'
            create(name, clusterIP='None')
            endpoints = [{'addresses': [f'10.1.0.{n + 1}'], 'hostname': f'db-{n}'} for n in range(count)]
            meta = {'name': name, 'labels': {'kubernetes.io/service-name': name}}
            body = {'metadata': meta, 'addressType': 'IPv4', 'ports': ports, 'endpoints': endpoints}
            client.send(Request('POST', '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', body))
    return address


def rows(settings: Settings) -> Iterator[Row]:
    program = shutil.which('coredns', path=settings.programs) or shutil.which('coredns')
    if not program:
        raise NoPeer('coredns is not on the PATH; conda-forge has it')
    peer = command(program, '-version').decode().split()[0].replace('-', ' ')
    headless = sizes(settings, 3, 100)
    with localcluster.cluster('--stores=1', '--nodes=1') as data, _coredns(program, data) as theirs:
        layout = Layout.load_or_default(data, Env.real())
        agent = localcluster.components(data, Env.real())['node-1']
        ours = NameServer((layout.node_address(1), layout.agent_port(DNS_PORT)), agent.pid)
        address = _publish(data, headless)
        for server, count in itertools.product((ours, theirs), headless):
            wait_for('the name servers', partial(server.knows, f'of-{count}.{SERVICES}', count))
        numbers = itertools.count()

        def row(title: str, queries: Callable[[], Sequence[bytes]], expected: tuple[str, int], target: float) -> Row:
            return Row(title, *(partial(server.cpu_of, queries, expected) for server in (ours, theirs)), peer, target)

        def repeated(title: str, name: str, kind: str = 'A', records: int = 1, code: str = 'NOERROR') -> Row:
            return row(title, lambda: [_query(name, kind)] * QUERIES, (code, records), 1)

        def new(title: str, name: Callable[[int], str], expected: tuple[str, int]) -> Row:
            return row(title, lambda: [_query(name(next(numbers)), 'A') for _ in range(QUERIES)], expected, 2)

        yield repeated('a ClusterIP', f'web.{SERVICES}')
        yield repeated('AAAA of a Service with IPv4', f'web.{SERVICES}', 'AAAA', 0)
        yield repeated('a name that does not exist', f'example.com.{SERVICES}', records=0, code='NXDOMAIN')
        yield repeated('the name of an address', f'{".".join(reversed(address.split(".")))}.in-addr.arpa', 'PTR')
        for count in headless:
            yield repeated(f'a headless Service of {count}', f'of-{count}.{SERVICES}', records=count)
            yield repeated(f'one endpoint of {count}', f'db-2.of-{count}.{SERVICES}')
        yield repeated('SRV of 3 endpoints', f'_http._tcp.of-3.{SERVICES}', 'SRV', 3)
        yield new('new names that do not exist', lambda n: f'host-{n}.{SERVICES}', ('NXDOMAIN', 0))
        yield new(
            'new names of pods', lambda n: f'10-2-{n // 256 % 256}-{n % 256}.default.pod.cluster.local', ('NOERROR', 1)
        )
