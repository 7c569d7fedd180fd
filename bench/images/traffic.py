"""Requests per second from wrk to nginx on each path, beside the same two programs on the machine's loopback.

The machine's CPU time per request shows what bounds a path: softirq is the kernel's network stack, and user time beyond
that of loopback is the agent's relay.
"""

import re
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psutil

from bench.common import BenchError
from bench.figures import Figures, emit
from bench.images.lab import Lab
from bench.images.pods import TIMEOUT_S, connected
from kcore.meta.gvk import PODS, SERVICES
from kubeling.testing import LocalCluster
from tests.lab.waiting import until
from tests.support.ports import free_ports
from tests.support.registry.content import Entry
from tests.support.registry.packages import files
from tests.support.registry.recipes import Recipe, busybox

NGINX = '/usr/sbin/nginx'
WRK = '/usr/bin/wrk'
PORT = 8080
TARGET_PORT = 8081
"""The server's port behind the Service. On one port, connections would collide with the direct ones in TIME_WAIT."""
MODES = {'keep-alive': (), 'new connections': ('-H', 'Connection: close')}
Run = Callable[..., str]


def web() -> Recipe:
    layers, config = busybox()
    settings = Entry('tmp/nginx.conf', nginx_config(str(PORT), str(TARGET_PORT)).encode())
    return [*layers, [*files(NGINX, WRK), settings]], config


def nginx_config(*addresses: str) -> str:
    listen = ''.join(f'listen {address};' for address in addresses)
    paths = ''.join(f'{kind}_temp_path temp;' for kind in ('client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'))
    server = f'server {{ {listen} root .; location = / {{ return 200 "{"x" * 600}"; }} }}'
    http = f'http {{ access_log off; keepalive_requests 1000000000; {paths} {server} }}'
    return f'daemon off; master_process off; user nobody root; pid nginx.pid; events {{}} {http}'


def nginx(directory: Path | str) -> list[str]:
    return [NGINX, '-e', 'stderr', '-p', str(directory), '-c', 'nginx.conf']


async def deploy(lab: Lab, data: Path) -> tuple[str, str]:
    """Start the pods `server` and `client`, and return the server's address and its Service's, once they answer."""
    async with connected(data) as pods:
        spec = {'selector': {'name': 'server'}, 'ports': [{'port': PORT, 'targetPort': TARGET_PORT}]}
        made = await pods.client.create(SERVICES, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec})
        await pods.run(['server'], lab.image(web), nginx('/tmp'))
        await pods.run(['client'], lab.image(web))
        pod = (await pods.client.get(PODS, 'server', 'default'))['status']['podIP']
    service = made['spec']['clusterIP']
    wait = f'until /bin/busybox wget -q -O - http://{service}:{PORT}/; do /bin/busybox usleep 100000; done'
    LocalCluster(data).kctl('exec', 'client', '--', '/bin/busybox', 'sh', '-c', wait)
    return pod, service


async def measure(lab: Lab, data: Path) -> None:
    pod, service = await deploy(lab, data)
    in_pod = partial(LocalCluster(data).kctl, 'exec', 'client', '--')
    [port] = free_ports(1)
    paths = {
        'loopback': (_on_host, '127.0.0.1', port),
        'pod to pod': (in_pod, pod, PORT),
        'pod to Service': (in_pod, service, PORT),
        'host to pod': (_on_host, pod, PORT),
        'host to Service': (_on_host, service, PORT),
    }
    (lab.directory / 'nginx.conf').write_text(nginx_config(f'127.0.0.1:{port}'))
    with subprocess.Popen(nginx(lab.directory)) as plain:
        try:
            for _, *address in paths.values():
                await _serving(*address)
            for mode in list(MODES)[: lab.count(len(MODES))]:
                _compare(lab, mode, paths)
        finally:
            plain.kill()


def _compare(lab: Lab, mode: str, paths: dict[str, tuple[Run, str, int]]) -> None:
    figures = {name: Figures() for name in paths}
    for _ in range(lab.settings.runs):
        for name, path in paths.items():
            figures[name].add(**load(lab, mode, *path))
    for name, measured in figures.items():
        emit('images', f'{name}, {mode}', measured, None if name == 'loopback' else ('loopback', figures['loopback']))


def load(lab: Lab, mode: str, run: Run, host: str, port: int) -> dict[str, float]:
    """The figures of one run of wrk."""
    before = psutil.cpu_times()
    output = run(
        WRK, '-t1', '-c16', f'-d{max(1, round(lab.settings.seconds))}s', *MODES[mode], f'http://{host}:{port}/'
    )
    after = psutil.cpu_times()
    found = re.search(r'([1-9]\d*) requests in.*Requests/sec: +([\d.]+)', output, re.DOTALL)
    if found is None or 'Non-2xx' in output:
        raise BenchError(output)
    errors = sum(map(int, re.findall(r'(?:connect|read|write|timeout) (\d+)', output)))
    spent = {kind: getattr(after, kind) - getattr(before, kind) for kind in after._fields}
    spent['user'] += spent['nice']
    cpu = {f'{kind}_us': 1e6 * spent[kind] / int(found[1]) for kind in ('user', 'system', 'softirq')}
    return {'requests_per_s': float(found[2]), 'errors': errors, **cpu}


def _on_host(*argv: str) -> str:
    return subprocess.check_output(argv, text=True)


async def _serving(host: str, port: int) -> None:
    probe = ['/bin/busybox', 'wget', '-Y', 'off', '-O', '-', f'http://{host}:{port}/']
    await until(
        lambda: subprocess.run(probe, capture_output=True, check=False, timeout=TIMEOUT_S),
        lambda done: done.returncode == 0,
        within_s=TIMEOUT_S,
        every_s=0.1,
    )
