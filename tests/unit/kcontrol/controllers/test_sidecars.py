"""Controllers count sidecars and init containers wherever Kubernetes does."""

import pytest

from kcontrol.controllers.endpoints.plan import by_ports
from kcontrol.controllers.horizontalpodautoscaler.replicas import requests_of
from kcontrol.controllers.job.perindex import ended_at
from kcontrol.controllers.job.reconcile import new_pod
from kcontrol.controllers.replicaset.plan import rank_victims
from kcontrol.scheduler.podinfo import parse_pod
from kcore.meta.times import format_time


def pod(uid: str, restart: str | None = 'Always', **status) -> dict:
    init = {'name': 'i', 'restartPolicy': restart, 'ports': [{'name': 'proxy', 'containerPort': 15001}]}
    return {
        'metadata': {'uid': uid},
        'spec': {'containers': [{'name': 'c'}], 'initContainers': [init]},
        'status': {'initContainerStatuses': [{'name': 'i', **status}]},
    }


def test_a_service_finds_a_named_port_on_a_sidecar_but_not_on_an_init_container():
    service = {'spec': {'ports': [{'port': 80, 'targetPort': 'proxy'}]}}
    assert [*by_ports(service, [pod('a')])] == [(('', 15001, 'TCP', ''),)]
    assert [*by_ports(service, [pod('a', restart=None)])] == [()]


def test_scaling_down_removes_the_pod_whose_sidecar_restarts(now):
    pods = [pod('a'), pod('b', restart=None, restartCount=9), pod('c', restartCount=3)]
    assert rank_victims(pods, pods, now)[0] is pods[2]


def test_a_jobs_backoff_starts_when_the_sidecar_exited(now):
    assert ended_at(pod('a', state={'terminated': {'finishedAt': format_time(now)}})) == now


@pytest.mark.parametrize(('restart', 'ports'), [('Always', [15001]), (None, [])], ids=['sidecar', 'init'])
@pytest.mark.parametrize('on_host_network', [False, True])
def test_the_scheduler_reserves_the_host_port_of_a_sidecar_but_not_of_an_init_container(
    restart, ports, on_host_network
):
    """Kubernetes issue 132037."""
    made = pod('a', restart)
    made['metadata']['name'] = 'p'
    made['spec']['hostNetwork'] = on_host_network
    made['spec']['initContainers'][0]['ports'][0]['hostPort'] = 0 if on_host_network else 15001
    assert [port.port for port in parse_pod(made).ports] == ports


@pytest.mark.parametrize(('restart', 'millicores'), [('Always', 300), (None, 100)], ids=['sidecar', 'init'])
def test_an_autoscaler_counts_the_request_of_a_sidecar_but_not_of_an_init_container(restart, millicores):
    made = pod('a', restart)
    made['spec']['containers'][0]['resources'] = {'requests': {'cpu': '100m'}}
    made['spec']['initContainers'][0]['resources'] = {'requests': {'cpu': '200m'}}
    assert requests_of(made, 'cpu') == millicores


def test_each_container_of_an_indexed_job_learns_its_index():
    job = {'metadata': {'name': 'j', 'namespace': 'default', 'uid': 'j'}, 'spec': {'template': pod('a')}}
    spec = new_pod(job, 3)['spec']
    variables = [[variable['name'] for variable in c['env']] for c in (*spec['initContainers'], *spec['containers'])]
    assert variables == [['JOB_COMPLETION_INDEX']] * 2
