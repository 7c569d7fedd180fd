"""Three servers and an agent of the last release move to this one, one machine after the other, while they are used."""

import json

import pytest

from kcore import __version__
from scripts.chaos_runs.machines import Writer, meanwhile
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support.paths import ROOT
from tests.support.releases import LAST, check_out

pytestmark = [pytest.mark.timeout(600), pytest.mark.needs('history', 'lab')]

ONE_ON_EACH_MACHINE = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: idle}
spec:
  selector: {matchLabels: {app: idle}}
  template:
    metadata: {labels: {app: idle}}
    spec: {containers: [{name: c, image: busybox, command: [sleep, '3600']}]}
"""


@pytest.fixture
def cluster(tmp_path):
    check_out(LAST, tmp_path / 'released')
    with Lab(tmp_path) as lab:
        yield LabCluster(lab, {'PYTHONPATH': str(tmp_path / 'released')})


def test_no_write_is_lost_and_no_container_restarts(cluster):
    machines = cluster.form(servers=3, agents=1)
    *servers, agent = machines
    first = servers[0]

    def listed(resource):
        return json.loads(cluster.kctl(first, 'get', resource, '-o', 'json'))['items']

    def releases():
        return {node['status']['nodeInfo']['kubeletVersion'].partition('-kubeling.')[2] for node in listed('nodes')}

    def containers():
        return {pod['metadata']['name']: pod['status']['containerStatuses'][0]['containerID'] for pod in listed('pods')}

    cluster.kctl(first, 'apply', '-f', '-', input=ONE_ON_EACH_MACHINE)
    until('a pod on each machine', lambda: listed('daemonsets')[0]['status']['numberReady'] == len(machines))
    assert releases() == {LAST}
    before = containers()

    writer = Writer(cluster, agent, credentials_of=first)
    with meanwhile(writer.run):
        writer.progress()
        for machine in machines:
            cluster.kctl(machine, 'upgrade', env={'PYTHONPATH': str(ROOT)})
            writer.progress()

    until('the new release on all nodes', lambda: releases() == {__version__})
    for server in servers:
        assert writer.lost(server) == set()
    for pod in before:
        assert cluster.kctl(first, 'exec', pod, '--', 'echo', 'here') == 'here\n'
    assert containers() == before
