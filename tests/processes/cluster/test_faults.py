"""kill -9 of each part in turn: the rest goes on, and what was killed comes back and fits in."""

import os
import signal
from collections.abc import Iterator
from typing import Any

import psutil
import pytest

from tests.support.clusters import LocalCluster


@pytest.fixture(scope='module')
def hello(tmp_path_factory: pytest.TempPathFactory, port_bases: Iterator[int]) -> Iterator[LocalCluster]:
    """A cluster that runs the example. Each test leaves it working, with all its pods ready."""
    cluster = LocalCluster(tmp_path_factory.mktemp('faults') / 'cluster', next(port_bases))
    cluster.up('--example', 'hello')
    yield cluster
    cluster.down()


def pods(cluster: LocalCluster) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = cluster.get('pods')['items']
    return found


def container_processes(cluster: LocalCluster, pod_ip: str) -> list[psutil.Process]:
    """The processes of a pod that the example's program runs in."""
    found = ((process, process.info['environ'] or {}) for process in psutil.process_iter(['environ']))
    folder = f'{cluster.data}/'
    return [p for p, env in found if env.get('POD_IP') == pod_ip and env.get('KUBELING_POD_DIR', '').startswith(folder)]


def until(cluster: LocalCluster, name: str, jsonpath: str) -> None:
    cluster.kubectl('wait', f'pod/{name}', f'--for=jsonpath={jsonpath}', '--timeout=60s')


def restarts(pod: dict[str, Any]) -> int:
    return int(pod['status']['containerStatuses'][0]['restartCount'])


def add_pods(cluster: LocalCluster) -> None:
    cluster.kubectl('scale', 'deployment', 'hello', f'--replicas={len(pods(cluster)) + 2}')
    cluster.kubectl('rollout', 'status', 'deployment/hello', '--timeout=80s')


def test_a_killed_container_is_restarted_and_counted(hello: LocalCluster) -> None:
    pod = pods(hello)[0]
    (process,) = container_processes(hello, pod['status']['podIP'])
    os.kill(process.pid, signal.SIGKILL)
    until(hello, pod['metadata']['name'], f'{{.status.containerStatuses[0].restartCount}}={restarts(pod) + 1}')
    until(hello, pod['metadata']['name'], '{.status.containerStatuses[0].ready}=true')
    last = hello.get('pod', pod['metadata']['name'])['status']['containerStatuses'][0]['lastState']
    assert last['terminated']['exitCode'] == 137
    (again,) = container_processes(hello, pod['status']['podIP'])
    assert again.pid != process.pid


def test_pods_outlive_their_agent_and_are_adopted(hello: LocalCluster) -> None:
    def state(pod: dict[str, Any]) -> tuple[int, int]:
        return container_processes(hello, pod['status']['podIP'])[0].pid, restarts(pod)

    before = {p['metadata']['name']: state(p) for p in pods(hello)}
    hello.kill('node-1')
    hello.kill('node-2')
    # A new pod proves that the agents are back; the old processes must be the same ones.
    add_pods(hello)
    assert {name: state(p) for p in pods(hello) if (name := p['metadata']['name']) in before} == before


def test_another_manager_acts_after_the_leader_was_killed(hello: LocalCluster) -> None:
    hello.kill('manager-leader')
    add_pods(hello)


def test_everything_killed_at_once_comes_back(hello: LocalCluster) -> None:
    hello.kubectl('create', 'configmap', 'precious', '--from-literal=a=b')
    names = {p['metadata']['name'] for p in pods(hello)}
    for process in hello.processes():
        try:
            process.kill()
        except psutil.NoSuchProcess:
            continue
    hello.up('--example', 'hello')
    assert hello.get('configmap', 'precious')['data'] == {'a': 'b'}
    hello.kubectl('rollout', 'status', 'deployment/hello', '--timeout=60s')
    assert {p['metadata']['name'] for p in pods(hello)} == names
    hello.kubectl('wait', 'pods', '--all', '--for=condition=Ready', '--timeout=60s')
