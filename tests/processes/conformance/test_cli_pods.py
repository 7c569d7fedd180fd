"""Upstream's conformance tests of kubectl with running pods, on a cluster of real processes."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

import json
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any

import pytest

from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster

conformance = pytest.mark.conformance
Run = Callable[..., str]
SLEEP = ['sh', '-c', 'exec sleep 1000']


def controller(name: str, labels: dict[str, str], replicas: int = 1) -> str:
    container = {'name': name, 'image': 'busybox', 'command': SLEEP, 'ports': [{'name': 'p', 'containerPort': 7420}]}
    spec = {'terminationGracePeriodSeconds': 1, 'containers': [container]}
    template = {'metadata': {'labels': labels}, 'spec': spec}
    body = {'replicas': replicas, 'selector': labels, 'template': template}
    return json.dumps(
        {
            'apiVersion': 'v1',
            'kind': 'ReplicationController',
            'metadata': {'name': name, 'labels': labels},
            'spec': body,
        }
    )


@pytest.fixture
def kubectl(cluster: LocalCluster, request: pytest.FixtureRequest) -> Iterator[Run]:
    """Real kubectl in a namespace of the test's own; gives what it printed."""
    namespace = request.node.name.removeprefix('test_').replace('_', '-')[:50].strip('-')
    cluster.kubectl('create', 'namespace', namespace)

    def run(*words: str, stdin: str | None = None) -> str:
        return cluster.kubectl('-n', namespace, *words, stdin=stdin).stdout

    run('wait', '--for=create', 'serviceaccount/default', '--timeout=60s')
    yield run
    cluster.kubectl('delete', 'namespace', namespace, '--wait=false')


@pytest.fixture
def pod(kubectl: Run) -> Callable[..., None]:
    """A function that starts a sleeping pod with `kubectl run`, and waits until it is ready."""

    def make(name: str) -> None:
        kubectl('run', name, '--image=busybox', '--restart=Never', '--command', '--', *SLEEP)
        kubectl('wait', '--for=condition=Ready', f'pod/{name}', '--timeout=60s')

    return make


def ready(kubectl: Run, name: str, replicas: int) -> list[str]:
    """Names of the controller's pods once so many are ready and there are no others."""
    kubectl('wait', f'--for=jsonpath={{.status.readyReplicas}}={replicas}', f'rc/{name}', '--timeout=90s')
    template = '{{range .items}}{{if not .metadata.deletionTimestamp}}{{.metadata.name}} {{end}}{{end}}'
    found = kubectl('get', 'pods', '-o', 'template', f'--template={template}', '-l', f'name={name}').split()
    assert len(found) == replicas
    return found


@conformance('[sig-cli] Kubectl client Update Demo should create and stop a replication controller [Conformance]')
@conformance('[sig-cli] Kubectl client Update Demo should scale a replication controller [Conformance]')
def test_a_controller_is_created_scaled_and_stopped(kubectl: Run) -> None:
    manifest = controller('ferry', {'name': 'ferry'}, 2)
    kubectl('create', '-f', '-', stdin=manifest)
    ready(kubectl, 'ferry', 2)
    for replicas in (1, 2):
        kubectl('scale', 'rc', 'ferry', f'--replicas={replicas}', '--timeout=5m')
        for name in ready(kubectl, 'ferry', replicas):
            running = '{{range .status.containerStatuses}}{{if .state.running}}{{.image}}{{end}}{{end}}'
            assert kubectl('get', 'pod', name, '-o', 'template', f'--template={running}') == 'busybox'
    kubectl('delete', '--grace-period=0', '--force', '-f', '-', stdin=manifest)
    kubectl('wait', '--for=delete', 'pod', '-l', 'name=ferry', '--timeout=60s')
    assert kubectl('get', 'rc,svc', '-l', 'name=ferry', '--no-headers') == ''


@conformance(
    '[sig-cli] Kubectl client Kubectl describe should check if kubectl describe prints relevant information for rc and pods [Conformance]'
)
def test_describe_prints_the_main_fields_of_a_resource(kubectl: Run, cluster: LocalCluster) -> None:
    labels = {'name': 'pilot', 'app': 'harbour'}
    kubectl('create', '-f', '-', stdin=controller('pilot', labels))
    kubectl('create', 'service', 'clusterip', 'pilot', '--tcp=7420:7420')
    [name] = ready(kubectl, 'pilot', 1)
    until_sync(lambda: kubectl('get', 'events'), lambda said: 'SuccessfulCreate' in said)
    said = {}
    for what, wanted in {
        f'pod {name}': [
            'Name:',
            'Namespace:',
            'Node:',
            'Labels:',
            'app=harbour',
            'name=pilot',
            'Annotations:',
            'Status:',
            'Running',
            'IP:',
            'Controlled By:',
            'ReplicationController/pilot',
            'Image:',
            'State:',
            'QoS Class:',
            'BestEffort',
        ],
        'rc pilot': [
            'Name:',
            'Namespace:',
            'Selector:',
            'Labels:',
            'Annotations:',
            'Replicas:',
            '1 current',
            '1 desired',
            'Pods Status:',
            '1 Running',
            'Pod Template:',
            'Image:',
            'Events:',
            'SuccessfulCreate',
        ],
        'service pilot': [
            'Name:',
            'Namespace:',
            'Labels:',
            'Annotations:',
            'Selector:',
            'Type:',
            'ClusterIP',
            'IP:',
            'Port:',
            'Endpoints:',
            'Session Affinity:',
        ],
        'namespace kube-system': ['Name:', 'Labels:', 'Annotations:', 'Status:', 'Active'],
        'node': [
            'Name:',
            'Labels:',
            'Annotations:',
            'CreationTimestamp:',
            'Conditions:',
            'LastHeartbeatTime',
            'Addresses:',
            'Capacity:',
            'Kernel Version:',
            'Kubelet Version:',
            'Non-terminated Pods:',
        ],
    }.items():
        said[what] = kubectl('describe', *what.split())
        assert [w for w in wanted if w not in said[what]] == []


@conformance('[sig-cli] Kubectl client Kubectl expose should create services for rc [Conformance]')
def test_expose_makes_services_that_find_the_pods(kubectl: Run) -> None:
    kubectl('create', '-f', '-', stdin=controller('pilot', {'name': 'pilot'}))
    [name] = ready(kubectl, 'pilot', 1)
    address = kubectl('get', 'pod', name, '-o', 'jsonpath={.status.podIP}')
    for source, service, port in (('rc', 'quay', 7001), ('service', 'pier', 7002)):
        exposed = 'pilot' if source == 'rc' else 'quay'
        kubectl('expose', source, exposed, f'--name={service}', f'--port={port}', '--target-port=7420')
        kubectl(
            'wait', f'--for=jsonpath={{.subsets[0].addresses[0].ip}}={address}', f'endpoints/{service}', '--timeout=60s'
        )
        found = json.loads(kubectl('get', 'endpoints', service, '-o', 'json'))['subsets'][0]
        assert found['addresses'][0]['targetRef']['name'] == name
        assert [p['port'] for p in found['ports']] == [7420]
        assert kubectl('get', 'service', service, '-o', 'jsonpath={.spec.ports[0].port}') == str(port)


@conformance('[sig-cli] Kubectl client Kubectl label should update the label on a resource [Conformance]')
def test_kubectl_label_adds_and_removes_a_label(kubectl: Run, pod: Any) -> None:
    pod('buoy')
    kubectl('label', 'pods', 'buoy', 'paint=crimson')
    assert 'crimson' in kubectl('get', 'pod', 'buoy', '-L', 'paint')
    kubectl('label', 'pods', 'buoy', 'paint-')
    assert 'crimson' not in kubectl('get', 'pod', 'buoy', '-L', 'paint')


@conformance('[sig-cli] Kubectl client Kubectl patch should add annotations for pods in rc [Conformance]')
def test_pods_of_a_controller_are_patched(kubectl: Run) -> None:
    kubectl('create', '-f', '-', stdin=controller('pilot', {'name': 'pilot'}))
    for name in ready(kubectl, 'pilot', 1):
        kubectl('patch', 'pod', name, '-p', '{"metadata":{"annotations":{"berth":"north"}}}')
        assert kubectl('get', 'pod', name, '-o', 'jsonpath={.metadata.annotations.berth}') == 'north'


@conformance("[sig-cli] Kubectl client Kubectl replace should update a single-container pod's image [Conformance]")
def test_replace_changes_an_image(kubectl: Run, pod: Any) -> None:
    pod('tug')
    live = kubectl('get', 'pod', 'tug', '-o', 'json')
    changed = json.loads(live)
    changed['spec']['containers'][0]['image'] = 'alpine'
    kubectl('replace', '-f', '-', stdin=json.dumps(changed))
    assert kubectl('get', 'pod', 'tug', '-o', 'jsonpath={.spec.containers[0].image}') == 'alpine'


@conformance(
    '[sig-cli] Kubectl client Kubectl run pod should create a pod from an image when restart is Never [Conformance]'
)
@conformance(
    '[sig-cli] Kubectl client Kubectl server-side dry-run should check if kubectl can dry-run update Pods [Conformance]'
)
def test_run_creates_a_pod_and_a_dry_run_does_not_change_it(kubectl: Run, pod: Any) -> None:
    pod('tug')
    said = json.loads(kubectl('get', 'pod', 'tug', '-o', 'json'))
    assert said['spec']['restartPolicy'] == 'Never'
    patch = json.dumps({'spec': {'containers': [{'name': 'tug', 'image': 'alpine'}]}})
    assert 'patched' in kubectl('patch', 'pod', 'tug', '-p', patch, '--dry-run=server')
    assert kubectl('get', 'pod', 'tug', '-o', 'jsonpath={.spec.containers[0].image}') == 'busybox'


@conformance('[sig-cli] Kubectl logs logs should be able to retrieve and filter logs [Conformance]')
def test_logs_are_filtered(kubectl: Run) -> None:
    script = 'for i in $(seq 30); do echo "$i bells and all is well"; sleep 0.05; done'
    kubectl('run', 'logbook', '--image=busybox', '--restart=Never', '--', 'sh', '-c', script)
    kubectl('wait', '--for=jsonpath={.status.phase}=Succeeded', 'pod/logbook', '--timeout=90s')
    everything = kubectl('logs', 'logbook', 'logbook').splitlines()
    assert len(everything) == 30
    assert kubectl('logs', 'logbook', '--tail=1').splitlines() == [everything[-1]]
    assert len(kubectl('logs', 'logbook', '--limit-bytes=1')) == 1
    [stamped] = kubectl('logs', 'logbook', '--tail=1', '--timestamps').splitlines()
    stamp, _, line = stamped.partition(' ')
    assert line == everything[-1]
    assert datetime.fromisoformat(stamp[:26])
    first = kubectl('logs', 'logbook', '--timestamps').split(' ', 1)[0]
    assert kubectl('logs', 'logbook', '--since=24h').splitlines() == everything
    later = kubectl('logs', 'logbook', f'--since-time={stamp}').splitlines()
    assert everything[-1] in later
    assert len(later) < len(everything)
    assert first < stamp
