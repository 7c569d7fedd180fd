"""The FaultRule resource, used through the API alone."""

import asyncio

import pytest

from kapi.faults.resource import FAULTRULES
from kclient.errors import ApiError, Forbidden
from kcore.meta.gvk import SECRETS
from tests.support.testing.objects import obj

LISTS = {'verbs': ['list'], 'resources': ['secrets'], 'userAgent': 'kclient'}


def rule(name='a', match=LISTS, **spec):
    return obj('FaultRule', name, FAULTRULES.api_version, spec={'match': match, **spec})


async def activate(cluster, **spec):
    await cluster.apply(rule(**spec))
    await cluster.eventually('faultrule/a', lambda o: o['status']['observedGeneration'] == o['metadata']['generation'])


async def codes(cluster, requests):
    found = []
    for _ in range(requests):
        try:
            await cluster.client.list(SECRETS, 'default')
            found.append(200)
        except ApiError as e:
            found.append(e.code)
    return found


async def status(cluster):
    await cluster.settles('faultrules', quiet=2)
    found = (await cluster.get('faultrule/a'))['status']
    return found['conditions'][0]['reason'], found['matched'], found['injected']


async def test_a_fault_rule_keeps_its_counts_until_its_spec_changes(cluster):
    await activate(cluster, status=409, skip=1, count=2)
    assert await codes(cluster, 2) == [200, 409]
    await cluster.patch('faultrule/a', {'metadata': {'labels': {'a': 'b'}}})
    assert await status(cluster) == ('Active', 2, 1)
    assert await codes(cluster, 2) == [409, 200]
    assert await status(cluster) == ('Exhausted', 4, 2)
    await activate(cluster, status=403, count=5)
    assert await codes(cluster, 1) == [403]
    assert await status(cluster) == ('Active', 1, 1)
    await cluster.patch('faultrule/a', {'status': {'matched': 7, 'injected': 7}}, subresource='status')  # other servers
    await cluster.clock.advance(1)
    assert await codes(cluster, 1) == [200]
    assert await status(cluster) == ('Exhausted', 8, 7)


async def test_a_restart_pauses_a_fault_rule_and_keeps_its_counts(cluster):
    await activate(cluster, status=409, count=2)
    await codes(cluster, 1)
    assert await status(cluster) == ('Active', 1, 1)
    await cluster.restore(cluster.snapshot())
    assert await codes(cluster, 1) == [200]
    assert await status(cluster) == ('Paused', 1, 1)
    await cluster.eventually('faultrule/a', 'Ready')
    assert await codes(cluster, 2) == [409, 200]


async def test_no_fault_rule_prevents_its_own_deletion(cluster):
    await activate(cluster, match={}, delay='1h')
    hook = {
        'name': 'down.example.com',
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
        'rules': [{'apiGroups': ['*'], 'apiVersions': ['*'], 'operations': ['*'], 'resources': ['*']}],
        'clientConfig': {'service': {'namespace': 'default', 'name': 'missing'}},
    }
    await cluster.apply(obj('ValidatingWebhookConfiguration', 'a', 'admissionregistration.k8s.io/v1', webhooks=[hook]))
    delayed = asyncio.ensure_future(codes(cluster, 1))
    await cluster.clock.advance(5)
    assert not delayed.done()
    async with asyncio.timeout(1):
        await cluster.client.delete(FAULTRULES, 'a', propagation='Foreground')
        assert await delayed == [200]


async def test_the_administrator_of_a_namespace_cannot_create_fault_rules(cluster):
    subjects = [{'kind': 'ServiceAccount', 'name': 'default', 'namespace': 'default'}]
    for kind, role in (('RoleBinding', 'cluster-admin'), ('ClusterRoleBinding', 'admin')):
        reference = {'kind': 'ClusterRole', 'name': role}
        await cluster.apply(obj(kind, 'a', 'rbac.authorization.k8s.io/v1', subjects=subjects, roleRef=reference))
    with pytest.raises(Forbidden):
        async with cluster.run(lambda client: client.create(FAULTRULES, rule(status=500)), service_account='default'):
            await cluster.eventually('faultrule/a')


@pytest.mark.parametrize(
    ('spec', 'message'),
    [
        ({}, 'a fault needs a status'),
        ({'status': 200}, 'from 400 to 599'),
        ({'delay': '5'}, 'missing unit'),
        ({'delay': '9' * 30 + 'h'}, 'invalid duration'),
        ({'watch': 'drop'}, 'no other verb'),
        ({'status': 500, 'match': {'resources': ['Pod']}}, "'pods', not 'Pod'"),
    ],
)
async def test_an_invalid_fault_rule_is_refused(shared_cluster, spec, message):
    with pytest.raises(ApiError, match=f'"a" is invalid.*{message}'):
        await shared_cluster.apply(rule(**spec))


async def test_the_number_of_rules_is_limited(cluster, monkeypatch):
    monkeypatch.setattr('kapi.admission.plugins.fault_rules.RULES_MAX', 1)
    await activate(cluster, status=500)
    with pytest.raises(Forbidden, match='at most 1 fault rules'):
        await cluster.apply(rule('b', status=500))


async def test_a_fault_rule_can_hold_the_answer_to_one_write(cluster):
    await activate(cluster, match={'name': 'second'}, effective=True, applied=True, delay='50s')
    first, second = ({'metadata': {'name': name, 'namespace': 'default'}} for name in ('first', 'second'))
    await cluster.client.create(SECRETS, first)
    creating = asyncio.ensure_future(cluster.client.create(SECRETS, second))
    assert await status(cluster) == ('Active', 1, 1)
    assert await cluster.get('secret/second')
    assert not creating.done()
    await cluster.delete('faultrule/a')
    await asyncio.wait_for(creating, 1)


async def test_a_fault_rule_serves_the_past_until_its_delay_is_over(cluster):
    past = cluster.faults.revision
    await activate(cluster, match={'userAgent': 'kclient'}, revision=past, delay='1s')
    async with await cluster.client.request('GET', SECRETS.path('default') + '?resourceVersion=0') as response:
        assert (await response.json())['metadata']['resourceVersion'] == str(past)
    assert await status(cluster) == ('Exhausted', 1, 1)
