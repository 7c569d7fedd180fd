"""Machines whose pods are traced have private addresses too."""

import json

import pytest

from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab

pytestmark = [pytest.mark.timeout(400), pytest.mark.needs('lab')]


def test_traced_pods_reach_the_pods_services_and_ports_of_another_machine(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab, {'KNODE_SANDBOX': 'tracing'})
        km1, _ = cluster.form(1, 1)
        container = {
            'name': 'c',
            'image': 'py://knode.images.hello:main',
            'ports': [{'containerPort': 8080, 'hostPort': 8081}],
            'readinessProbe': {'tcpSocket': {'port': 8080}, 'periodSeconds': 1},
        }
        pod = {
            'metadata': {'name': 'far', 'labels': {'a': 'b'}},
            'spec': {'nodeName': 'km2', 'containers': [container]},
        }
        with cluster.api(km1) as api:
            api.call('POST', '/api/v1/namespaces/default/pods', body=pod)
        cluster.kctl(km1, 'expose', 'pod', 'far', '--type=NodePort')
        cluster.kctl(km1, 'create', 'ingress', 'far', '--rule=/*=far:8080')
        cluster.kctl(km1, 'wait', 'pod/far', '--for=condition=Ready', '--timeout=120s')
        status = json.loads(cluster.kctl(km1, 'get', 'pod', 'far', '-o', 'json'))['status']
        node_port = cluster.kctl(km1, 'get', 'service', 'far', '-o', 'jsonpath={.spec.ports[0].nodePort}')
        assert status['podIP'].startswith('10.244.')

        def answers(*command):
            return 'Hello from far' in km1.run(*command, check=False).stdout

        node = status['hostIP']
        for place in (f'{status["podIP"]}:8080', 'far:8080', f'{node}:{node_port}', f'{node}:8081'):
            until(place, lambda place=place: answers('kctl', 'shell', '--', 'curl', '-s', place), 60)
        for target in ('far', 'ingress/far'):
            url = cluster.kctl(km1, 'url', target).strip()
            until(url, lambda url=url: answers('curl', '-s', url), 60)
