"""What `kctl why` says about claims without devices, and about their pods."""

import pytest

from tests.support.devices import (
    claim,
    device,
    device_class,
    device_request,
    device_slice,
    gpus,
    same,
    taint_rule,
    using,
)
from tests.support.kapi.why.stage import Stage, make, pod

pytestmark = pytest.mark.kubeling

SHAREABLE = {'allowMultipleAllocations': True, 'capacity': {'m': {'value': '4'}}}
CLAIMS = {
    'class': ([device_request(of='tpu')], 'the DeviceClass tpu of request r0 does not exist', 'The cluster has gpu'),
    'selector': (
        [device_request('A.?model.orValue("") == "h"')],
        'needs 1 device, and selector #0 of the request excludes 7 devices',
        'have model: a, b',
        'published 7',
    ),
    'count': ([device_request(count=8)], 'needs 8 devices, and the cluster has no more'),
    'taken': (
        [device_request('A.?numa.orValue(9) == 0 && A.model == "a"', count=2)],
        'are free',
        'gpu.io/node-1/g0 belongs to claim default/user, which is reserved for x',
    ),
    'taint': (
        [device_request('A.?numa.orValue(9) == 1', count=2)],
        'Device gpu.io/node-1/g3 has the taint hot:NoSchedule',
    ),
    'capacity': ([device_request(capacity={'requests': {'m': '5'}})], 'too few have enough capacity left'),
    'spread': ([device_request(count=4)], 'no single node can serve all its requests'),
    'error': ([device_request('A.speed > 1')], 'ends with an error', 'no such key: speed', 'has()'),
    'alternatives': (
        [[device_request(count=9), device_request('false')]],
        'r0/a needs 9 devices',
        'r0/b needs 1 device',
    ),
    'idle': ([device_request(count=3)], 'gets its devices when a pod', 'Node node-2 has free devices'),
}


@pytest.fixture
async def cluster():
    async with Stage() as stage:
        first = device_slice(gpus(4), 'node-1')
        second = device_slice([*gpus(2), device('s', SHAREABLE)], 'node-2')
        user = pod({**using('user'), 'nodeSelector': {'kubernetes.io/hostname': 'node-1'}})
        await stage.set_up(
            device_class(), first, second, taint_rule(device='g3'), claim('user', device_request()), user
        )
        yield stage


async def test_a_claim_is_explained_by_the_first_step_that_leaves_too_few_devices(cluster):
    paired = claim('paired', device_request(count=2), constraints=[same('model')])
    await cluster.set_up(paired, *(claim(name, *case[0]) for name, case in CLAIMS.items()), wait='1s')
    for name, (_, *phrases) in CLAIMS.items():
        await cluster.says(f'resourceclaim/{name}', *phrases)
    await cluster.says('resourceclaim/paired', 'no node has enough free devices that agree in gpu.io/model')
    await cluster.says('resourceclaim/user', 'has gpu.io/node-1/g0', 'reserved for x')


async def test_a_pod_is_explained_by_its_claims_and_extended_resources(cluster):
    def named(name, spec=None, **container):
        return pod(spec, **container) | {'metadata': {'name': name}}

    await cluster.set_up(
        claim('many', device_request(count=8)),
        named('hungry', using('many')),
        named('early', using('absent')),
        named('templated', {'resourceClaims': [{'name': 'a', 'resourceClaimTemplateName': 'absent'}]}),
        named('extended', resources={'limits': {'deviceclass.resource.kubernetes.io/gpu': '8'}}),
    )
    await cluster.says('pod/hungry', 'Claim many cannot be allocated', 'DynamicResources', 'cannot allocate all claims')
    assert 'not handled' not in await cluster.says('pod/early', 'The ResourceClaim absent does not exist')
    await cluster.says('pod/templated', 'The ResourceClaimTemplate absent does not exist')
    await cluster.says('pod/extended', 'The request for deviceclass.resource.kubernetes.io/gpu', 'needs 8 devices')


async def test_an_unfinished_pool_an_overlap_and_a_binding_condition_are_explained(cluster):
    def part(name, **more):
        counted = [{'counterSet': 'card', 'counters': {'m': {'value': '1'}}}]
        return device(name, {'consumesCounters': counted, **more}, kind='part')

    def of_kind(name):
        return device_request(f'A.?kind.orValue("") == "{name}"')

    pool = {'name': 'card', 'resourceSliceCount': 2}
    counters = [{'name': 'card', 'counters': {'m': {'value': '1'}}}]
    parts = [part('late', bindingConditions=['Attached'], bindingFailureConditions=['Broken']), part('other')]
    await cluster.set_up(
        device_slice([], 'node-1', name='counters', pool=pool, sharedCounters=counters),
        device_slice(parts, 'node-1', pool=pool),
        device_slice([device('new', kind='new')], 'node-2', pool={**pool, 'name': 'half'}),
        *(claim(name, of_kind(kind)) for name, kind in {'first': 'part', 'second': 'part', 'new': 'new'}.items()),
        pod(using('first')) | {'metadata': {'name': 'first'}},
    )
    await cluster.says('pod/first', 'waits until the driver', 'gpu.io/card/late lacks the condition Attached')
    await cluster.says('resourceclaim/second', 'the others overlap with devices that are taken')
    await cluster.says('resourceclaim/new', 'incomplete or invalid: gpu.io/half')


async def test_the_holder_of_a_device_is_named_only_to_those_who_may_list_its_claim(cluster):
    def grant(kind, *resources, **metadata):
        rules = [{'apiGroups': ['resource.k8s.io'], 'resources': list(resources), 'verbs': ['get', 'list']}]
        binding = {'roleRef': {'kind': kind, 'name': 'eve'}, 'subjects': [{'kind': 'User', 'name': 'eve'}]}
        api = 'rbac.authorization.k8s.io/v1'
        return make(kind, 'eve', api, rules=rules, metadata=metadata), make(
            f'{kind}Binding', 'eve', api, metadata=metadata, **binding
        )

    own = claim('own', *CLAIMS['taken'][0])
    own['metadata']['namespace'] = 'kube-public'
    await cluster.set_up(
        own,
        *grant('ClusterRole', 'deviceclasses', 'resourceslices'),
        *grant('Role', 'resourceclaims', namespace='kube-public'),
    )
    route = 'why/apis/resource.k8s.io/v1/namespaces/kube-public/resourceclaims/own'
    assert 'default/user' in str(await cluster.ask(route))
    answer = str(await cluster.ask(route, headers={'Impersonate-User': 'eve'}))
    assert 'default/user' not in answer
    assert 'you may not list' in answer
