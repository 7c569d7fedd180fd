"""Work that passes a node, beside the real cluster of --kubeconfig. Ours has a private pod network.

The real cluster must run on this machine, and pull from a registry on loopback. The CPU time is that of all programs
of a cluster and of its pods. The clients are kubectl and Python's.
"""

import contextlib
import http.client
import os
import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import psutil

from bench.breadth.rows import NoPeer, Row, command, sizes
from bench.breadth.sites import Pair, Piece, Site, reading
from bench.common import Settings, now
from bench.control_plane.planes import Plane
from bench.control_plane.wires import JSON_1, WrongAnswer
from bench.images import pods, traffic
from bench.images.lab import processes_cpu_s
from knode.node.machine import architecture
from tests.lab import localcluster
from tests.lab.rawclient import Client
from tests.support.registry.server import RegistryServer

PROGRAMS = re.compile(r'kube-.*|kubelet|etcd|coredns|containerd.*')
"""The names of a real cluster's processes. Its pods descend from them."""
NAMESPACE = f'bench-{os.getpid()}'
CORE = f'/api/v1/namespaces/{NAMESPACE}'
PROXY_TARGET = 1.0
LOG_LINES = 100_000
FILES = {'1 kB': (1_000, 200), '10 MB': (10_000_000, 3)}
"""The bytes of each file that the pod serves, and how often it is read."""
SERVICE_URL = f'http://$WEB_SERVICE_HOST:{traffic.PORT}'
ANY = '*/*'


@dataclass(frozen=True)
class WholeCluster(Plane):
    """A cluster whose processes come and go."""

    processes: Callable[[], Iterable[psutil.Process]]

    def cpu_s(self) -> Counter[str]:
        return Counter({'all': processes_cpu_s(self.processes())})


def _real_processes() -> set[psutil.Process]:
    roots = [process for process in psutil.process_iter(['name']) if PROGRAMS.fullmatch(process.info['name'])]
    return {process for root in roots for process in (root, *root.children(recursive=True))}


@contextlib.contextmanager
def _site(kubeconfig: Path, cache: Path, processes: Callable[[], Iterable[psutil.Process]]) -> Iterator[Site]:
    with contextlib.closing(Client(kubeconfig)) as admin:
        site = Site(WholeCluster(kubeconfig, admin, {}, JSON_1, now(), processes), cache)
        site.namespace(NAMESPACE)
        try:
            yield site
        finally:
            site.send('DELETE', CORE)


def _kubectl(site: Site, *words: str | Path) -> list[str | Path]:
    return site.kubectl(f'--namespace={NAMESPACE}', *words)


def _running(*words: str | Path, times: int = 1) -> Piece:
    return lambda site: lambda: [command(*_kubectl(site, *words)) for _ in range(times)]


def _in_pod(script: str) -> Piece:
    return _running('exec', 'client', '--', '/bin/busybox', 'sh', '-ec', script)


def _start(site: Site, image: str, name: str, script: str) -> None:
    container = {'name': 'main', 'image': image, 'command': ['/bin/busybox', 'sh', '-ec', script]}
    spec = {'containers': [container], 'terminationGracePeriodSeconds': 0}
    site.post(f'{CORE}/pods', {'metadata': {'name': name, 'labels': {'name': name}}, 'spec': spec})


def _wait_for_pods(site: Site) -> None:
    command(*_kubectl(site, 'wait', 'pods', '--all', '--for=condition=Ready', '--timeout=100s'))


def _deploy(site: Site, image: str) -> None:
    spec = {'selector': {'name': 'server'}, 'ports': [{'port': traffic.PORT}]}
    site.post(f'{CORE}/services', {'metadata': {'name': 'web'}, 'spec': spec})
    files = ''.join(f'yes | head -c {size} >/tmp/{size}; ' for size, _ in FILES.values())
    _start(site, image, 'server', f'{files}exec {" ".join(traffic.nginx("/tmp"))}')
    _start(site, image, 'client', f'seq {LOG_LINES}; exec sleep 86400')
    _wait_for_pods(site)
    _in_pod(f'for n in $(seq 50); do wget -q -O - {SERVICE_URL}/ && exit; sleep 0.2; done; false')(site)()


def _forwarded(size: int, times: int, site: Site) -> Callable[[], object]:
    def work() -> None:
        with subprocess.Popen(
            _kubectl(site, 'port-forward', 'server', f':{traffic.PORT}'), stdout=subprocess.PIPE
        ) as p:
            try:
                assert p.stdout is not None
                address = re.search(rb'127\.0\.0\.1:\d+', p.stdout.readline())
                if not address:
                    raise WrongAnswer('kubectl port-forward has ended')
                with contextlib.closing(http.client.HTTPConnection(address[0].decode(), timeout=60)) as connection:
                    for _ in range(times):
                        connection.request('GET', f'/{size}')
                        if len(connection.getresponse().read()) != size:
                            raise WrongAnswer(f'a forwarded file lacks its {size} bytes')
            finally:
                p.kill()

    return work


def _started(image: str, count: int, site: Site) -> Callable[[], object]:
    def work() -> None:
        for _ in range(count):
            _start(site, image, site.name(), 'exec sleep 86400')
        _wait_for_pods(site)

    return work


def _rows(settings: Settings, pair: Pair, image: str, folder: Path) -> Iterator[Row]:
    def node_proxy(site: Site) -> Callable[[], object]:
        node = site.plane.ask('GET', f'{CORE}/pods/server')['spec']['nodeName']
        return partial(site.read, f'/api/v1/nodes/{node}/proxy/healthz', 'ok', ANY, 200)

    yield pair.row('proxy to a node', node_proxy, PROXY_TARGET)
    yield pair.row('exec', _running('exec', 'client', '--', '/bin/busybox', 'true', times=3))
    look_up = f'nslookup -type=a web.{NAMESPACE}.svc.cluster.local'
    yield pair.row('names from a pod', _in_pod(f'for n in $(seq 100); do {look_up}; done'))
    for label in sizes(settings, *FILES):
        size, times = FILES[label]
        for kind, name in (('pod', 'server'), ('Service', 'web')):
            path = f'{CORE}/{kind.lower()}s/{name}:{traffic.PORT}/proxy/{size}'
            yield pair.row(f'proxy to a {kind}, {label}', reading(path, 'y\ny\n', ANY, times), PROXY_TARGET)
        yield pair.row(f'port-forward, {label}', partial(_forwarded, size, times))
        (folder / 'file').write_bytes(os.urandom(size))
        yield pair.row(f'cp {label} into a pod', _running('cp', folder / 'file', 'client:/tmp/file'))
        yield pair.row(f'cp {label} out of a pod', _running('cp', f'server:/tmp/{size}', folder / 'copy'))
        fetch = f'wget -q -O /dev/null {SERVICE_URL}/{size}'
        yield pair.row(f'pod to Service, {label}', _in_pod(f'for n in $(seq {times}); do {fetch}; done'))
    for lines, times in sizes(settings, (10, 50), (LOG_LINES, 1)):
        path = f'{CORE}/pods/client/log?tailLines={lines}'
        yield pair.row(f'logs of {lines} lines', reading(path, f'{LOG_LINES}\n', ANY, times))
    for count in sizes(settings, 1, 5):
        yield pair.row(f'start {count} pods', partial(_started, image, count))


def rows(settings: Settings) -> Iterator[Row]:
    if not settings.kubeconfig:
        raise NoPeer('it needs --kubeconfig, of a real cluster that runs on this machine')
    if missing := [name for name in ('kubectl', '/bin/busybox', traffic.NGINX, traffic.WRK) if not shutil.which(name)]:
        raise NoPeer(f'it needs {", ".join(missing)}')
    if not any(process.name() == 'kubelet' for process in _real_processes()):
        raise NoPeer('no kubelet runs on this machine, so its CPU time cannot be read')
    flags = ('--stores=1', '--nodes=1', '--image-sources=registry', '--pod-network=private')
    with (
        RegistryServer() as registry,
        localcluster.cluster(*flags) as data,
        _site(data / 'kubeconfig', data.with_name('kubectl'), partial(pods.processes, data)) as ours,
        _site(settings.kubeconfig, data.with_name('kubectl'), _real_processes) as theirs,
    ):
        layers, config = traffic.web()
        registry.content.image('web', '1', layers, config=config, architecture=architecture())
        image = f'{registry.address}/web:1'
        pair = Pair(ours, theirs, f'Kubernetes {theirs.plane.ask("GET", "/version")["gitVersion"][1:]}')
        for site in pair:
            _deploy(site, image)
        yield from _rows(settings, pair, image, data.parent)
