"""Neither admission nor a full store can lock the owner out of a restarted cluster."""

import json

import pytest

from tests.lab.waiting import until_sync
from tests.support.kapi.lockouts import dead_webhook

CULPRIT = 'validatingwebhookconfiguration/down'


@pytest.mark.repetition  # it waits a minute; tests/servers has the report and the start of the API server
def test_up_names_a_dead_webhook_and_leaves_the_api_running(new_cluster):
    cluster = new_cluster()
    status = ('cluster', 'status', '--data-dir', str(cluster.data))
    cluster.up('--stores', '1', '--nodes', '1')
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(dead_webhook('*')))
    cluster.down()

    done = cluster.up(check=False)
    assert done.returncode == 1
    assert f'! {CULPRIT} refuses the writes of node-1' in done.stderr
    assert 'It keeps running' in done.stderr
    assert f'kctl delete {CULPRIT}' in cluster.kctl(*status).stdout

    cluster.kctl('delete', CULPRIT)
    cluster.kctl('create', 'deployment', 'web', '--image=nginx')
    cluster.kctl('rollout', 'status', 'deployment/web')
    assert CULPRIT not in cluster.kctl(*status).stdout


@pytest.mark.repetition  # it waits a minute; tests/servers has the report and the compaction
def test_up_at_the_quota_leaves_the_api_running_and_deletions_heal_the_cluster(new_cluster):
    cluster = new_cluster()
    cluster.settings['KSTORE_QUOTA_MB'] = '8'
    cluster.up('--stores', '1', '--nodes', '1')
    large = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'generateName': 'c'}, 'data': {'a': 'x' * 900_000}}
    until_sync(lambda: 'quota' in cluster.kctl('create', '-f', '-', stdin=json.dumps(large), check=False).stderr)
    cluster.down()

    done = cluster.up(check=False)
    assert done.returncode == 1
    assert 'the store has the alarm NOSPACE' in done.stderr
    assert 'It keeps running' in done.stderr

    cluster.kctl('delete', 'configmaps', '--all')
    until_sync(lambda: cluster.kctl('create', 'deployment', 'web', '--image=nginx', check=False).returncode == 0)
    cluster.kctl('rollout', 'status', 'deployment/web')
    assert 'NOSPACE' not in cluster.kctl('cluster', 'status', '--data-dir', str(cluster.data)).stdout
