"""Which pods of a tainted node are deleted, and which get an Event."""

import asyncio

from kcore.meta.gvk import EVENTS, NODES, PODS
from kcore.meta.objects import deleting, name_of
from tests.support.testing.objects import pod_spec


async def test_only_a_deletion_that_was_planned_is_reported_as_cancelled(admin, controllers):
    await admin.create(NODES, {'metadata': {'name': 'n'}})
    for name, seconds in (('brief', 5), ('patient', 60), ('unmoved', None)):
        spec = pod_spec(nodeName='n', tolerations=[{'key': 'k', 'effect': 'NoExecute', 'tolerationSeconds': seconds}])
        await admin.create(PODS, {'metadata': {'name': name, 'namespace': 'default'}, 'spec': spec})
    await controllers('tainteviction')
    await admin.patch(NODES, 'n', {'spec': {'taints': [{'key': 'k', 'effect': 'NoExecute'}]}})
    await asyncio.sleep(30)
    await admin.patch(NODES, 'n', {'spec': {'taints': None}})
    await asyncio.sleep(60)
    assert [name_of(pod) for pod in (await admin.list(PODS)).items if deleting(pod)] == ['brief']
    assert sorted(event['message'] for event in (await admin.list(EVENTS)).items) == [
        'Cancelling deletion of Pod default/patient',
        'Marking for deletion Pod default/brief',
    ]
