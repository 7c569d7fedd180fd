"""The report names the webhook or policy that refuses the writes of a cluster's components."""

import pytest

from kubeling.cluster.reports.admission import refusals
from tests.support.kapi.lockouts import dead_webhook, policy

pytestmark = pytest.mark.kubeling


@pytest.mark.parametrize(
    ('objects', 'components'),
    [
        ([dead_webhook('leases')], 'node-1, new, the controllers, the scheduler'),
        ([dead_webhook('nodes/status', kind='MutatingWebhookConfiguration')], 'node-1'),
        (policy('nodes'), 'new'),
        (policy('nodes', 'true', paramKind={'apiVersion': 'example.com/v1', 'kind': 'Gone'}), 'new'),
        (policy('pods/status'), 'node-1'),
        (policy('leases', 'request.userInfo.username != "system:kube-scheduler"'), 'the scheduler'),
    ],
)
async def test_deleting_the_named_object_ends_the_refusals(cluster, objects, components):
    spec = {'nodeName': 'node-1', 'containers': [{'name': 'web', 'image': 'nginx'}]}
    await cluster.apply({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'web'}, 'spec': spec}, *objects)
    [message] = await refusals(cluster.client, ['node-1', 'new'])
    assert message.startswith(f'{objects[-1]["kind"].lower()}/down refuses the writes of {components}: ')
    await cluster.delete(message.rpartition('kctl delete ')[2])
    assert await refusals(cluster.client, ['node-1', 'new'], always=True) == []
    assert 'new' not in [node['metadata']['name'] for node in await cluster.list('nodes')]
