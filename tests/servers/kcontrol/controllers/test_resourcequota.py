"""A quota's usage follows each update that alters it, long before the periodic recount."""

import pytest

from kcontrol.kinds import RESOURCEQUOTAS
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PODS, SERVICEACCOUNTS
from kcore.meta.objects import status_of

CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
POD = {'containers': [{'name': 'c', 'image': 'x'}]}
GOLD = {'matchExpressions': [{'scopeName': 'VolumeAttributesClass', 'operator': 'In', 'values': ['gold']}]}
MODIFYING = {'status': 'InProgress', 'targetVolumeAttributesClassName': 'gold'}


def named(name, **fields):
    return {'metadata': {'name': name, 'namespace': 'default'}, **fields}


def uses(admin, used):
    async def ask():
        return status_of(await admin.get(RESOURCEQUOTAS, 'q', 'default')).get('used') == used

    return ask


@pytest.mark.parametrize(
    ('scope', 'status', 'before', 'after'),
    [
        pytest.param(GOLD, {'currentVolumeAttributesClassName': 'gold'}, '0', '1Gi', id='current class'),
        pytest.param(GOLD, {'modifyVolumeStatus': MODIFYING}, '0', '1Gi', id='target class'),
        pytest.param(None, {'allocatedResources': {'storage': '2Gi'}}, '1Gi', '2Gi', id='allocated size'),
    ],
)
async def test_a_quota_follows_the_status_of_a_claim(admin, controllers, until, *, scope, status, before, after):
    await admin.create(PERSISTENTVOLUMECLAIMS, named('data', spec=CLAIM))
    await admin.create(RESOURCEQUOTAS, named('q', spec={'hard': {'requests.storage': '9Gi'}, 'scopeSelector': scope}))
    await controllers('resourcequota')
    await until(uses(admin, {'requests.storage': before}))

    await admin.patch(PERSISTENTVOLUMECLAIMS, 'data', {'status': status}, 'default', subresource='status')

    await until(uses(admin, {'requests.storage': after}))


async def test_a_pod_that_gets_a_deadline_leaves_the_scope_of_pods_without_one(admin, controllers, until):
    await admin.create(SERVICEACCOUNTS, named('default'))
    await admin.create(PODS, named('p', spec=POD))
    await admin.create(RESOURCEQUOTAS, named('q', spec={'hard': {'pods': '9'}, 'scopes': ['NotTerminating']}))
    await controllers('resourcequota')
    await until(uses(admin, {'pods': '1'}))

    await admin.patch(PODS, 'p', {'spec': {'activeDeadlineSeconds': 3600}}, 'default')

    await until(uses(admin, {'pods': '0'}))
