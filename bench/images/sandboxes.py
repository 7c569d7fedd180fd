"""The tracing sandbox beside the namespace sandbox and beside PRoot: programs, servers, and the start of a pod.

All three run the same image, in turn. Clients and servers have a pod each, or a PRoot each on loopback.
A program's time is taken inside the sandbox, so it does not include `kctl exec`.
"""

import asyncio
import contextlib
import csv
import os
import shutil
import signal
import statistics
import subprocess
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.common import CannotRun, now
from bench.figures import Figures, emit
from bench.images import traffic
from bench.images.lab import Lab
from bench.images.pods import connected, footprint_kib
from kcore.meta.gvk import PODS
from knode.runtime.facts import NOTICE_S
from kubeling.testing import LocalCluster
from tests.lab.localcluster import cluster
from tests.support.ports import free_ports
from tests.support.registry.content import Entry, tar
from tests.support.registry.packages import files
from tests.support.registry.recipes import Recipe, small_python

BUSYBOX = '/bin/busybox'
REDIS = '/usr/bin/redis-server'
REDIS_BENCHMARK = '/usr/bin/redis-benchmark'
FLAGS = ('--stores=1', '--nodes=1', '--image-sources=registry')
PROGRAMS = {
    "Python's imports": (5, 'python3 -c "import asyncio, http.server, json, ssl, urllib.request"'),
    'fork and exec': (200, '/bin/true'),
    'reading 2,000 files': (2, 'grep -r content {tree}'),
    'writing 2,000 files': (1, 'tar -c {tree} | tar -x -C /tmp; rm -r /tmp/tree'),
}
"""The shell command of each case, with the number of its repetitions."""
STOPWATCH = """
import subprocess, sys, time
began = time.monotonic()
subprocess.run(['sh', '-ec', sys.argv[1]], cwd='/', stdout=subprocess.DEVNULL, check=True)
print(time.monotonic() - began)
"""


class Ports(NamedTuple):
    nginx: int
    redis: int


class Place(NamedTuple):
    """One sandbox with its running servers."""

    run: traffic.Run
    """Runs a client's command, and returns its output."""
    host: str
    ports: Ports


def programs() -> Recipe:
    layers, config = small_python()
    tree = [Entry(f'tree/{number % 50}/{number}', b'content') for number in range(2000)]
    return [*layers, [*files(BUSYBOX, traffic.NGINX, traffic.WRK, REDIS, REDIS_BENCHMARK), *tree]], config


def measure(lab: Lab) -> None:
    if not all(map(shutil.which, ('proot', REDIS, REDIS_BENCHMARK))):
        raise CannotRun('the case `sandboxes` needs the packages proot and redis-server')
    with contextlib.ExitStack() as stack:
        sandboxes = ('tracing', 'namespaces')
        clusters = {name: stack.enter_context(cluster(*FLAGS, f'--sandbox={name}')) for name in sandboxes}
        places = {name: asyncio.run(_in_pods(lab, data)) for name, data in clusters.items()}
        places['PRoot'] = stack.enter_context(_in_proot(lab))
        for place in places.values():
            _await_servers(place)
        tree = 'tree/0' if lab.settings.smoke else 'tree'
        for case, (count, command) in PROGRAMS.items():
            _compare(lab, case, places, partial(_program, lab.count(count), command.format(tree=tree)))
        for mode in traffic.MODES:
            _compare(lab, f'nginx, {mode}', places, partial(_nginx, lab, mode))
        _compare(lab, 'Redis', places, partial(_redis, lab))
        _compare(lab, 'start of a pod', clusters, lambda data: asyncio.run(_start_pods(lab, data)))


def _compare[T](lab: Lab, case: str, sides: Mapping[str, T], once: Callable[[T], dict[str, float]]) -> None:
    figures = {name: Figures() for name in sides}
    for _ in range(lab.settings.runs):
        for name, side in sides.items():
            figures[name].add(**once(side))
    traced = figures.pop('tracing')
    for name, peer in figures.items():
        emit('images', f'beside {name}: {case}', traced, (name, peer))


def _servers(host: str, ports: Ports) -> list[str]:
    """The command that runs both servers."""
    nginx = ' '.join(traffic.nginx('/tmp'))
    redis = f'{REDIS} --bind {host} --port {ports.redis} --protected-mode no --save ""'
    config = traffic.nginx_config(f'{host}:{ports.nginx}')
    return ['/bin/sh', '-c', f'echo "$0" >/tmp/nginx.conf; {nginx} & exec {redis}', config]


async def _in_pods(lab: Lab, data: Path) -> Place:
    ports = Ports(8080, 6379)
    async with connected(data) as pods:
        await pods.run(['server'], lab.image(programs), _servers('0.0.0.0', ports))
        await pods.run(['client'], lab.image(programs))
        server = await pods.client.get(PODS, 'server', 'default')
    return Place(partial(LocalCluster(data).kctl, 'exec', 'client', '--'), server['status']['podIP'], ports)


@contextlib.contextmanager
def _in_proot(lab: Lab) -> Iterator[Place]:
    root = lab.directory / 'proot'
    root.mkdir()
    layers, _ = programs()
    for layer in layers:
        subprocess.run(['tar', '-x', '-C', root], input=tar(layer), check=True)
    proot = ['proot', '--root-id', f'--rootfs={root}', '--bind=/dev', '--bind=/proc', '--cwd=/']
    environment = {'PATH': '/usr/bin:/bin'}

    def run(*argv: str) -> str:
        return subprocess.check_output([*proot, *argv], env=environment, text=True)

    ports = Ports(*free_ports(2))
    argv = [*proot, *_servers('127.0.0.1', ports)]
    with subprocess.Popen(argv, env=environment, stdout=subprocess.DEVNULL, process_group=0) as servers:
        try:
            yield Place(run, '127.0.0.1', ports)
        finally:
            os.killpg(servers.pid, signal.SIGKILL)


def _await_servers(place: Place) -> None:
    for port in place.ports:
        attempt = f'{BUSYBOX} nc {place.host} {port} </dev/null 2>/dev/null && exit; sleep 0.1'
        place.run('/bin/sh', '-c', f'for _ in $({BUSYBOX} seq 600); do {attempt}; done; exit 1')


def _program(count: int, command: str, place: Place) -> dict[str, float]:
    seconds = float(place.run('/bin/python3', '-c', STOPWATCH, '\n'.join([command] * count)))
    return {'wall_ms': 1000 * seconds / count}


def _nginx(lab: Lab, mode: str, place: Place) -> dict[str, float]:
    figures = traffic.load(lab, mode, place.run, place.host, place.ports.nginx)
    return {name: figures[name] for name in ('requests_per_s', 'errors')}


def _redis(lab: Lab, place: Place) -> dict[str, float]:
    address = ('-h', place.host, '-p', str(place.ports.redis))
    output = place.run(REDIS_BENCHMARK, *address, '-t', 'set', '-n', str(1000 * lab.count(100)), '--csv')
    [row] = csv.DictReader(output.splitlines())
    return {'requests_per_s': float(row['rps'])}


async def _start_pods(lab: Lab, data: Path) -> dict[str, float]:
    """The time from a pod's creation until it runs, and the disk that a further pod takes."""
    disk_kib = footprint_kib(data)['disk']
    times = []
    async with connected(data) as pods:
        for _ in range(lab.count(10)):
            began = now()
            await pods.run([f'pod-{os.urandom(4).hex()}'], lab.image(programs))
            times.append(now() - began - NOTICE_S)  # the fixed delay of the report would hide a slow sandbox
    added_kib = footprint_kib(data)['disk'] - disk_kib
    return {'wall_ms': 1000 * statistics.median(times), 'disk_kib_per_pod': added_kib / len(times)}
