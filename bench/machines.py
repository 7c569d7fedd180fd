"""Pod traffic between machines, and the cost of an agent in a cluster of twenty. Machines are network namespaces.

Cases `carrier`, `routes` and `vxlan`: wrk in a pod asks nginx in a pod of another machine. The same two programs then
talk directly over the machines' interfaces. Case `agents`: 1,000 simulated pods behind 50 Services.
"""

import contextlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import psutil

from bench.common import BenchError, Settings
from bench.figures import Figures, emit
from bench.images.traffic import WRK, nginx, nginx_config
from kclient.blocking.http import Http
from kcore.meta.objects import Obj
from tests.lab import progress
from tests.lab.cluster import LabCluster, until
from tests.lab.localcluster import ON_LOOPBACK
from tests.lab.machines import Lab, Machine, unavailable
from tests.lab.usage import cpu_s

DEFAULT = '/api/v1/namespaces/default'
PORT = 8080
DIRECT_PORT = 8081
LOADS = {'requests_per_s': ('/',), 'connections_per_s': ('/', '-HConnection: close'), 'mib_per_s': ('/mib',)}
"""Figure → path and options of wrk."""
IDLE_S = 20.0
"""How long an idle agent is measured: two periods of its heartbeat and statistics."""


def run(settings: Settings) -> None:
    if unavailable():
        print(f'bench machines: skipped: {unavailable()}', file=sys.stderr)
        return
    modes = [mode for mode in ('carrier', 'routes', 'vxlan') if settings.wants('machines', mode)]
    progress.plan(len(modes), 15 + 2 * len(LOADS) * settings.runs * max(1, settings.seconds))
    progress.plan(int(settings.wants('machines', 'agents')), 60 + IDLE_S)
    for mode in modes:
        progress.step(mode)
        _traffic(settings, mode)
    if settings.wants('machines', 'agents'):
        progress.step('agents')
        _agents(*((2, 3, settings.seconds) if settings.smoke else (20, 50, IDLE_S)))


@contextlib.contextmanager
def _cluster(count: int, mode: str) -> Iterator[tuple[list[Machine], Http]]:
    with tempfile.TemporaryDirectory() as folder, Lab(Path(folder)) as lab:
        cluster = LabCluster(lab, ON_LOOPBACK)
        machines = cluster.form(1, count - 1, '--network', mode)
        with cluster.api(machines[0]) as api:
            yield machines, api


def _create_pod(api: Http, app: str, machine: Machine, argv: list[str], **spec: str) -> None:
    container = {'name': 'c', 'image': f'host:{argv[0]}', 'args': argv[1:], 'ports': [{'containerPort': PORT}]}
    meta = {'name': f'{app}-{machine}', 'labels': {'app': app}}
    pod = {'metadata': meta, 'spec': {'nodeName': machine.name, 'containers': [container], **spec}}
    api.call('POST', f'{DEFAULT}/pods', body=pod)


def _running(api: Http) -> list[Obj]:
    waiting = {'fieldSelector': 'status.phase!=Running', 'limit': 1}
    until('the pods', lambda: not api.get(f'{DEFAULT}/pods', waiting)['items'])
    return api.get(f'{DEFAULT}/pods')['items']


def _web_server(folder: Path, port: int) -> list[str]:
    folder.mkdir()
    (folder / 'mib').write_bytes(bytes(1 << 20))
    (folder / 'nginx.conf').write_text(nginx_config(str(port)))
    return nginx(folder)


def _traffic(settings: Settings, mode: str) -> None:
    with _cluster(2, mode) as ((km1, km2), api):
        km2.start(*_web_server(km2.home / 'direct', DIRECT_PORT))
        _create_pod(api, 'client', km1, ['/bin/sleep', 'infinity'])
        _create_pod(api, 'server', km2, _web_server(km2.home / 'pod', PORT))
        address = _running(api)[-1]['status']['podIP']
        in_pod = partial(km1.run, 'kctl', 'exec', 'client-km1', '--')
        until('nginx', lambda: not in_pod(WRK, '-d1', f'http://{address}:{PORT}', check=False).returncode)
        ours = Figures()
        direct = Figures()
        sides = (ours, in_pod, f'{address}:{PORT}'), (direct, km1.run, f'{km2.address}:{DIRECT_PORT}')
        command = WRK, '-t1', '-c16', f'-d{max(1, round(settings.seconds))}'
        for name, (path, *options) in [*LOADS.items()] * settings.runs:
            for figures, start, server in sides:
                output = start(*command, *options, f'http://{server}{path}').stdout
                if 'Non-2xx' in output or 'Socket errors' in output:
                    raise BenchError(f'{mode}, {server}: {output}')
                figures.add(**{name: float(re.findall(r'Requests/sec: +([\d.]+)', output)[0])})
        emit('machines', mode, ours, ('direct', direct))


def _agents(count: int, services: int, idle_s: float) -> None:
    with _cluster(count, 'carrier') as (machines, api):
        agents = [*map(_agent_of, machines)]

        def used() -> float:
            return statistics.mean(cpu_s(agent.pid) for agent in agents)

        runtime = {'metadata': {'name': 'bench'}, 'handler': 'simulated'}
        api.call('POST', '/apis/node.k8s.io/v1/runtimeclasses', body=runtime)
        empty = used()
        for app in (f'app-{n}' for n in range(services)):
            spec = {'selector': {'app': app}, 'ports': [{'port': PORT}]}
            api.call('POST', f'{DEFAULT}/services', body={'metadata': {'name': app}, 'spec': spec})
            for machine in machines:
                _create_pod(api, app, machine, ['/bin/true'], runtimeClassName='bench')
        pods = len(_running(api))
        time.sleep(idle_s)  # events and endpoints follow the pods
        started = used()
        time.sleep(idle_s)
        figures = Figures()
        figures.add(start_cpu_s=started - empty, idle_cpu_percent=100 * (used() - started) / idle_s)
        figures.add(rss_mb=statistics.mean(agent.memory_info().rss for agent in agents) / 2**20)
        emit('machines', f'an agent of {count}, {pods} pods', figures)


def _agent_of(machine: Machine) -> psutil.Process:
    """The process that listens at the kubelet's port."""
    with machine.network():
        listening = subprocess.check_output(['ss', '-ltnp', 'sport = 10250'], text=True)
    return psutil.Process(int(re.findall(r'pid=(\d+)', listening)[0]))
