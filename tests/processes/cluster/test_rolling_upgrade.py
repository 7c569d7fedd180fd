"""Three servers and an agent of the last release move to this one, one machine after the other, while they are used."""

import json

import pytest

from kcore import __version__
from scripts.chaos_runs.machines import Writer, meanwhile
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support import misnamed_owners
from tests.support.paths import ROOT
from tests.support.releases import LAST, check_out, since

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


@pytest.fixture(params=[LAST, pytest.param('0.8.0', marks=pytest.mark.repetition)])
def creator(request):
    """The release that creates the cluster."""
    return request.param


@pytest.fixture
def cluster(tmp_path, creator):
    for release in since(creator):
        check_out(release, tmp_path / release)
    with Lab(tmp_path) as lab:
        yield LabCluster(lab, {'PYTHONPATH': str(tmp_path / creator)})


def test_no_write_is_lost_and_no_container_restarts(cluster, creator, tmp_path):
    machines = cluster.form(servers=3, agents=1)
    *servers, agent = machines
    first = servers[0]

    def listed(resource):
        return json.loads(cluster.kctl(first, 'get', resource, '-o', 'json'))['items']

    def releases():
        return {node['status']['nodeInfo']['kubeletVersion'].partition('-kubeling.')[2] for node in listed('nodes')}

    def containers():
        return {pod['metadata']['name']: pod['status']['containerStatuses'][0]['containerID'] for pod in listed('pods')}

    def depend(server, name):
        # The collector of a cluster that 0.9.0 has made keeps only a dependent whose reference has an unserved kind.
        mistake = misnamed_owners.MISTAKES['name' if creator == '0.8.0' else 'unserved']
        [secret, *_] = misnamed_owners.dependents(owner, {name: mistake})
        cluster.kctl(server, 'create', '-f', '-', input=json.dumps(secret))

    cluster.kctl(first, 'apply', '-f', '-', input=ONE_ON_EACH_MACHINE)
    until('a pod on each machine', lambda: listed('daemonsets')[0]['status']['numberReady'] == len(machines))
    before = containers()
    [owner] = listed('daemonsets')
    for release in since(creator)[1:]:
        cluster.env['PYTHONPATH'] = str(tmp_path / release)
        for machine in machines:
            cluster.kctl(machine, 'upgrade')
    until('the last release on all nodes', lambda: releases() == {LAST})

    writer = Writer(cluster, agent, credentials_of=first)
    with meanwhile(writer.run):
        writer.progress()
        for machine in machines:
            if machine in servers:
                depend(machine, machine.name)
            cluster.kctl(machine, 'upgrade', env={'PYTHONPATH': str(ROOT)})
            writer.progress()

    until('the new release on all nodes', lambda: releases() == {__version__})
    until('the corrected references', lambda: misnamed_owners.count(listed('secrets'), owner) == (0, len(servers)))
    for server in servers:
        assert writer.lost(server) == set()
    for pod in before:
        assert cluster.kctl(first, 'exec', pod, '--', 'echo', 'here') == 'here\n'
    assert containers() == before
