"""Controllers count sidecars and init containers wherever Kubernetes does."""

from kcontrol.controllers.endpoints.plan import by_ports
from kcontrol.controllers.job.perindex import ended_at
from kcontrol.controllers.replicaset.plan import rank_victims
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


def test_a_jobs_backoff_starts_when_the_init_container_failed(now):
    assert ended_at(pod('a', restart=None, state={'terminated': {'finishedAt': format_time(now)}})) == now
