"""A real cluster whose helper processes are stopped: `status` names them, it recovers, and its stop ends them."""

import json

import pytest

from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.hangs import has_ended

pytestmark = pytest.mark.needs('userns')

KINDS = {'holder', 'zygote', 'ingress', 'shim'}
SITE = """
apiVersion: v1
kind: Pod
metadata: {name: site}
spec:
  containers: [{name: web, image: nginx}]
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: front}
spec: {defaultBackend: {service: {name: site, port: {number: 80}}}}
"""


def status(cluster: LocalCluster, *flags: str) -> str:
    return cluster.kctl('cluster', 'status', f'--data-dir={cluster.data}', *flags).stdout


def helpers(cluster: LocalCluster) -> list[dict]:
    return json.loads(status(cluster, '-o', 'json'))['helpers']


@pytest.fixture
def cluster(new_cluster) -> LocalCluster:
    made: LocalCluster = new_cluster()
    made.up('--nodes', '1', '--stores', '1')
    made.kctl('apply', '-f', '-', stdin=SITE)
    made.kctl('wait', '--for=condition=Ready', 'pod/site', '--timeout=60s')
    made.kctl('caught-up')
    until_sync(lambda: {one['kind'] for one in helpers(made)} >= KINDS)
    return made


def test_stopped_helpers_are_replaced_or_resumed_and_the_pod_goes_on(cluster, freeze):
    before = cluster.get('pod', 'site')['status']['containerStatuses']
    found = helpers(cluster)
    replaced = [freeze(one['pid']) for one in found if not one['pod']]
    assert ') is stopped; its share of the requests waits' in status(cluster)
    resumed = {freeze(one['pid']).pid for one in found if one['pod']}
    until_sync(lambda: all(map(has_ended, replaced)))
    until_sync(lambda: resumed <= {one['pid'] for one in helpers(cluster) if one['state'] == 'running'})
    cluster.kctl('run', 'later', '--image=nginx')
    cluster.kctl('wait', '--for=condition=Ready', 'pod/later', '--timeout=60s')
    assert cluster.get('pod', 'site')['status']['containerStatuses'] == before
    until_sync(lambda: {one['kind'] for one in helpers(cluster)} >= KINDS)
    assert 'is stopped' not in status(cluster)


@pytest.mark.parametrize(('command', 'is_killed'), [(['down'], False), (['delete', '--yes'], True)])
def test_stopped_helpers_end_with_the_cluster_also_after_a_kill_of_its_components(cluster, freeze, command, is_killed):
    now = json.loads(status(cluster, '-o', 'json'))
    frozen = [freeze(one['pid']) for one in now['helpers']]
    if is_killed:
        owners = [freeze(one['pid']) for one in (*now['supervisors'].values(), *now['components'].values())]
        for owner in reversed(owners):
            owner.kill()
    cluster.kctl('cluster', *command, f'--data-dir={cluster.data}')
    until_sync(lambda: all(map(has_ended, frozen)))
