"""The cluster in three terminals: close any one and the other two carry on.

This measures twenty tries, each on a new cluster, and prints their seconds:

    KUBELING_TEST_CLOSINGS=20 python -m pytest -s -k any_terminal THIS_FILE
"""

import asyncio
import base64
import contextlib
import json
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import psutil
import pytest

from kclient.api import Client
from kclient.blocking.http import Http
from kclient.errors import AlreadyExists, Conflict, Forbidden, ServerFailed, Timeout, Unavailable
from kclient.kubeconfig import load
from kcontrol.kinds import RESOURCEQUOTAS
from kcore.env import Env
from kcore.meta.gvk import SECRETS
from kcore.meta.objects import condition_is, is_pod_ready, name_of
from knode.runtime.door.shims import read_state
from kubeling import testing
from kubeling.cluster.directory.processes import STOPPING, running_process, wait_for_exit
from kubeling.cluster.settings.layout import Layout
from tests.lab.live_files import paths_matching
from tests.lab.localcluster import USUAL_PODS
from tests.lab.waiting import WITHIN_S, until_sync
from tests.support.clusters import LocalCluster
from tests.support.hush import hushed, leaks
from tests.support.paths import ROOT
from tests.support.repetitions import in_ci
from tests.support.terminals import Window

ALL = (1, 2, 3)
REPLICAS = 6
CTRL_C = '\x03'
TRIES = int(os.environ.get('KUBELING_TEST_CLOSINGS', '0'))
CLOSINGS = [(ALL[n % len(ALL)],) for n in range(TRIES)] or in_ci([(1,)], of=[(1,), ALL])
"""For each new cluster, the terminals that are closed in turn."""
QUICK_NODE_MONITOR = {
    'KCONTROL_NODE_MONITOR_GRACE_PERIOD_S': '8',
    'KCONTROL_NODE_MONITOR_PERIOD_S': '1',
    'KNODE_HEARTBEAT_S': '1',
}
STATIC_POD = {
    'apiVersion': 'v1',
    'kind': 'Pod',
    'metadata': {'name': 'static'},
    'spec': {'hostNetwork': True, 'containers': [{'name': 'main', 'image': 'pause'}]},
}


class Machines:
    """Three terminals that each run `kctl cluster server` on one data directory."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        cluster.settings |= USUAL_PODS
        self.windows: dict[int, Window] = {}

    def start(self, *numbers: int) -> None:
        for n in numbers:
            self.windows[n] = Window(self.cluster.environment)
            self.windows[n].run(server(self.cluster, n))
        for n in numbers:
            self.windows[n].shows(f'api-{n} ready', f'node-{n} ready', f'manager-{n} ready')
            self.windows[n].shows('leads the store', 'leads the controllers')

    def api(self, n: int) -> contextlib.closing[Http]:
        """A connection to the API server of one terminal. Polling through it costs much less than through kubectl."""
        config = load(self.cluster.data / 'kubeconfig', Env.real(), context=f'kubeling-{n}')
        return contextlib.closing(Http(config, ()))

    def run_pods(self) -> None:
        """Have REPLICAS pods Ready, spread over all nodes."""
        with self.api(1) as api:
            until_sync(lambda: open_nodes(api), lambda nodes: len(nodes) == len(ALL), every_s=0.1)
            self.cluster.kubectl('apply', '-f', str(ROOT / 'examples' / 'hello.yaml'))
            self.cluster.kubectl('scale', 'deployment', 'hello', f'--replicas={REPLICAS}')
            until_sync(lambda: ready_pods(api), lambda nodes: len(nodes) == REPLICAS, every_s=0.1)


def server(cluster: LocalCluster, n: int) -> list[str]:
    where = ('--data-dir', str(cluster.data), '--port-base', str(cluster.port_base))
    return [sys.executable, '-m', 'kctl', 'cluster', 'server', str(n), *where]


def all_processes(cluster: LocalCluster) -> list[psutil.Process]:
    """The cluster's processes and their descendants, which need not name its directory."""
    found = cluster.processes()
    for process in list(found):
        with contextlib.suppress(psutil.NoSuchProcess):
            found += process.children(recursive=True)
    return found


def open_nodes(api: Http) -> list[str]:
    """The nodes that take pods."""
    nodes = api.get('/api/v1/nodes')['items']
    return [name_of(node) for node in nodes if condition_is(node, 'Ready') and not node['spec'].get('taints')]


def ready_pods(api: Http) -> list[str]:
    """The nodes of the pods that are Ready."""
    found = api.get('/api/v1/namespaces/default/pods')['items']
    return [pod['spec']['nodeName'] for pod in found if is_pod_ready(pod)]


@pytest.fixture
def machines(new_cluster: Callable[[], LocalCluster]) -> Iterator[Machines]:
    with running(new_cluster()) as three:
        yield three


@contextlib.contextmanager
def running(cluster: LocalCluster) -> Iterator[Machines]:
    three = Machines(cluster)
    try:
        three.start(*ALL)
        yield three
    finally:
        for window in three.windows.values():
            window.close()


def longest_write_s(cluster: LocalCluster, command: psutil.Process) -> float:
    """Write with plain kubectl until a command has ended, and once more. Returns the longest wait for a success."""

    def write_s() -> float:
        began = time.monotonic()
        words = ('annotate', 'namespace', 'default', '--overwrite', f'written={began}')
        until_sync(lambda: cluster.kubectl(*words, check=False), lambda done: done.returncode == 0, every_s=0.1)
        return time.monotonic() - began

    waits_s = []
    deadline = time.monotonic() + WITHIN_S
    while wait_for_exit([command], 0.5):
        assert time.monotonic() < deadline, f'{command} has outlived its terminal'
        waits_s.append(write_s())
    return max([*waits_s, write_s()])


def close_and_check(machines: Machines, closed: int) -> None:
    """Close a terminal, and see that its pods move, that kubectl writes and that the other terminals say so."""
    others = {n: len(machines.windows[n].text()) for n in ALL if n != closed}
    [command] = machines.windows[closed].processes()

    def have_moved(nodes: list[str]) -> bool:
        return len(nodes) == REPLICAS and f'node-{closed}' not in nodes

    with machines.api(min(others)) as api, ThreadPoolExecutor(1) as pool:
        assert f'node-{closed}' in ready_pods(api)
        began = time.monotonic()
        machines.windows[closed].close()
        writing = pool.submit(longest_write_s, machines.cluster, command)
        until_sync(lambda: ready_pods(api), have_moved, every_s=0.1)
        moved_s = time.monotonic() - began
    print(f'\nterminal {closed}: pods Ready elsewhere {moved_s:.1f} s, slowest write {writing.result():.1f} s', end='')
    for n, shown in others.items():
        machines.windows[n].shows(
            f'store-{closed} is lost; the store has 2 of 3 members',
            f'node-{closed} is not Ready',
            f'of hello moved from node-{closed} to node-',
            after=shown,
        )
    machines.cluster.kubectl('create', 'configmap', f'without-{closed}')
    assert 'refused' in machines.cluster.kubectl(f'--context=kubeling-{closed}', 'get', '--raw=/', check=False).stderr


def freeze_and_check(machines: Machines) -> None:
    """Freeze the components of one terminal, and see that another terminal and the status name each."""
    cluster = machines.cluster
    names = ('store-3', 'api-3', 'manager-3', 'node-3')
    processes = [running_process(Layout(cluster.data), name, Env.real()) for name in names]
    shown = len(machines.windows[1].text())
    with contextlib.ExitStack() as thaw:
        for process in processes:
            process.suspend()
            thaw.callback(process.resume)
        status = cluster.kctl('cluster', 'status', f'--data-dir={cluster.data}').stdout
        machines.windows[1].shows(*(f'{name} does not answer' for name in names), after=shown)
    assert re.findall(r'! (\S+) does not answer', status) == list(names)
    machines.windows[1].shows(*(f'{name} is back' for name in names), after=shown)


def shims_of(cluster: LocalCluster, node: str) -> list[psutil.Process]:
    """The processes that run the pods of a node, which must have some."""
    files = paths_matching(cluster.data, f'{node}/pods/*/shim.json')
    states = [read_state(Env.real().disk, file.parent) for file in files]
    shims = [psutil.Process(state['pid']) for state in states if psutil.pid_exists(state['pid'])]
    assert shims
    return shims


def script_and_check(machines: Machines) -> None:
    """Let a script cut off an API server and close a terminal, read the status, and heal one fault after the other."""
    script = testing.LocalCluster(machines.cluster.data)
    with machines.api(1) as api:
        node = max(until_sync(lambda: ready_pods(api), every_s=0.1))
    closed = int(node.removeprefix('node-'))
    window = machines.windows[closed]
    cut_off = f'api-{closed % len(ALL) + 1}'
    shims = shims_of(machines.cluster, node)
    shown = len(window.text())

    assert script.cut(cut_off, duration='1h') == cut_off
    window.shows(f'{cut_off} is cut off from the store; clients can use', after=shown)
    assert script.kill(f'server-{closed}') == f'server-{closed}'
    assert wait_for_exit(shims, 0) == []
    status = script.status()
    states = {name: one['state'] for name, one in status['components'].items() if one['state'] != 'running'}
    assert states == {f'{role}-{closed}': 'down' for role in ('store', 'api', 'manager', 'node')}
    assert status['supervisors'].keys() == {f'server-{n}' for n in ALL}
    assert states.keys().isdisjoint(status['roles'].values())
    faults = {one['victim']: (one['fault'], one['secondsLeft'] is None) for one in status['faults']}
    assert faults == {f'server-{closed}': ('kill', True), cut_off: ('cut', False)}

    shown = len(window.text())
    script.heal(fault='kill')
    window.shows(*(f'{name} ready' for name in states), after=shown)
    assert f'fault healed: {cut_off}' not in window.text()
    script.heal(cut_off)
    window.shows(f'{cut_off} is back', after=shown)


@pytest.mark.parametrize('closings', CLOSINGS)
def test_any_terminal_can_be_closed_and_nothing_is_left_after_the_last(
    machines: Machines, closings: tuple[int, ...]
) -> None:
    cluster = machines.cluster
    machines.run_pods()
    started = all_processes(cluster)
    url = cluster.kctl('url', 'hello').stdout.strip()
    for closed in closings:
        close_and_check(machines, closed)
        cluster.kctl('caught-up')
        assert cluster.run('curl', '-sS', url).stdout.startswith('Hello from hello-')
        assert cluster.kctl('exec', 'deploy/hello', '--', 'echo', 'failed over').stdout == 'failed over\n'
        machines.start(closed)
        neighbour = machines.windows[closed % len(ALL) + 1]
        neighbour.shows(f'store-{closed} is back; the store has 3 of 3 members')
        cluster.kubectl(f'--context=kubeling-{closed}', 'get', 'configmap', f'without-{closed}')

    freeze_and_check(machines)
    script_and_check(machines)
    started += all_processes(cluster)
    interrupted, second, last = machines.windows.values()
    interrupted.type(CTRL_C)
    interrupted.shows('store-1 stopped')
    assert re.findall(r'(\w+)-1 stopped', interrupted.text()) == ['node', 'manager', 'api', 'store']
    shown = len(last.text())
    second.close()
    last.shows('the majority is lost', after=shown)
    began = time.monotonic()
    last.close()
    assert wait_for_exit(started, WITHIN_S) == []
    print(f', nothing left {time.monotonic() - began:.1f} s after the last ', end='')
    assert cluster.processes() == []


def test_plain_kubectl_and_all_components_go_on_while_an_api_server_is_frozen(machines: Machines) -> None:
    cluster = machines.cluster
    machines.run_pods()
    cluster.kill('api-1', 'STOP')
    config = load(cluster.data / 'kubeconfig', Env.real())
    for _ in range(20):  # like kubectl, this client knows only the common port
        with contextlib.closing(Http(replace(config, servers=config.servers[:1]), ())) as common:
            assert common.raw('GET', '/livez') == b'ok'
    cluster.kubectl('scale', 'deployment', 'hello', f'--replicas={REPLICAS + len(ALL)}')
    with machines.api(2) as api:
        until_sync(lambda: ready_pods(api), lambda nodes: len(nodes) == REPLICAS + len(ALL), every_s=0.1)
    cluster.kill('api-1', 'CONT')


def test_a_node_that_is_cut_off_is_not_ready_while_its_pods_run_on(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    cluster.settings |= QUICK_NODE_MONITOR
    script = testing.LocalCluster(cluster.data)
    with running(cluster) as machines, machines.api(1) as api:
        machines.run_pods()
        shims = shims_of(cluster, 'node-2')
        assert script.cut('node-2') == 'node-2'
        cluster.kill('node-2')  # its successor must be cut off too
        until_sync(lambda: machines.windows[2].text().count('node-2 started') == 2, every_s=0.1)
        until_sync(lambda: 'node-2' not in open_nodes(api), every_s=0.1)
        assert wait_for_exit(shims, 0) == shims
        script.heal('node-2')
        until_sync(lambda: 'node-2' in open_nodes(api) and len(ready_pods(api)) == REPLICAS, every_s=0.1)
        assert wait_for_exit(shims, 0) == shims

        script.freeze('server-3')
        machines.windows[3].type(CTRL_C)  # a frozen terminal still stops in order
        machines.windows[3].shows('fault healed: server-3 is frozen', 'store-3 stopped')


def test_a_machine_runs_only_once_and_a_new_start_waits_for_its_stop(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    with contextlib.closing(Window(cluster.environment)) as first:
        first.run(server(cluster, 1))
        first.shows('node-1 started')
        twice = cluster.run(*server(cluster, 1), check=False)
        assert (twice.returncode, twice.stdout) == (1, '')
        assert f'server-1 of {cluster.data} already runs' in twice.stderr
        [command] = first.processes()
        store = running_process(Layout(cluster.data), 'store-1', Env.real())
        store.suspend()  # which holds up the stop
    until_sync(command.name, lambda name: name == STOPPING)
    command.suspend()  # until the new start wakes it
    store.resume()
    with contextlib.closing(Window(cluster.environment)) as second:
        second.run(server(cluster, 1))
        second.shows('is stopping; waiting for it', 'store-1 started')


def test_a_machine_under_nohup_outlives_a_hangup_and_leaves_nothing_after_sigkill(
    new_cluster: Callable[[], LocalCluster],
) -> None:
    """It has no majority, so its agent does not end its pods. On loopback, a static pod runs before the API."""
    cluster = new_cluster()
    layout = Layout(cluster.data)
    layout.manifests(1).mkdir(parents=True)
    (layout.manifests(1) / 'pod.json').write_text(json.dumps(STATIC_POD))
    with contextlib.closing(Window(cluster.environment)) as window:
        window.run(['env', '--ignore-signal=HUP', *server(cluster, 1), '--pod-network=loopback'])
        window.shows('store-1 started')
        [command] = window.processes()
        command.send_signal(signal.SIGHUP)
        window.shows('waiting for a second terminal')
        until_sync(lambda: paths_matching(cluster.data, 'node-1/pods/*/*.sock'), every_s=0.1)
        running_process(layout, 'store-1', Env.real()).suspend()
        started = all_processes(cluster)
        command.kill()
        assert wait_for_exit(started, WITHIN_S) == []
    assert cluster.processes() == []


async def test_a_quota_is_exact_while_the_stores_leader_dies_and_no_secret_is_stored_in_clear(
    machines: Machines,
) -> None:
    cluster = machines.cluster
    env = Env.real()
    cluster.kctl('create', 'namespace', 'narrow')
    base = load(cluster.data / 'kubeconfig', env)
    assert len(base.servers) == 3
    limit = {'metadata': {'name': 'q', 'namespace': 'narrow'}, 'spec': {'hard': {'secrets': '10'}}}
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(Client(replace(base, servers=(s,), origin=None), env, user_agent='test'))
            for s in base.servers
        ]
        await clients[0].create(RESOURCEQUOTAS, limit)
        for client in clients:
            await client.get(RESOURCEQUOTAS, 'q', 'narrow')

        async def create(n: int) -> bool:
            """Whether the Secret exists; unclear answers are asked again."""
            meta = {'name': f's{n}', 'namespace': 'narrow'}
            while True:
                try:
                    await clients[n % 3].create(SECRETS, {'metadata': meta, 'stringData': {'password': hushed('10')}})
                except AlreadyExists:
                    return True
                except Forbidden:
                    return False
                except Unavailable, Timeout, ServerFailed, Conflict:
                    await asyncio.sleep(0.05)
                else:
                    return True

        async with asyncio.TaskGroup() as group:
            creating = [group.create_task(create(n)) for n in range(50)]
            await asyncio.wait(creating, return_when=asyncio.FIRST_COMPLETED)
            killing = group.create_task(asyncio.to_thread(cluster.kill, 'store-leader'))
        assert 'store' in killing.result()
        assert sorted(t.result() for t in creating) == [False] * 40 + [True] * 10
        held = [s for s in (await clients[1].list(SECRETS, 'narrow')).items if s['metadata']['name'].startswith('s')]
        assert {base64.b64decode(s['data']['password']).decode() for s in held} == {hushed('10')}
        assert len(held) == 10
    assert leaks(cluster.data) == []
