"""Claims from their templates to their release, with the controllers and the agents of a cluster in virtual time."""

import pytest

from kcontrol.controllers.devicetaint.plan import tolerated_s
from kcontrol.controllers.resourceclaim.plan import from_template
from kcore.meta.devices import CLAIM_FINALIZER, RESOURCE_GROUP
from kcore.meta.objects import get_condition, get_path, name_of

DRIVER = 'gpu.kubeling.dev'
TAINT = {'key': 'broken', 'effect': 'NoExecute'}
PATIENT = [{'key': 'broken', 'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': 600}]
SPEC = {'devices': {'requests': [{'name': name, 'exactly': {'deviceClassName': DRIVER}} for name in 'ab']}}
pytestmark = pytest.mark.kubeling(nodes=1, devices=[{'name': 'gpu', 'count': 3, 'env': {'VISIBLE': '{index}'}}])


def of_group(kind, name, **fields):
    return {'apiVersion': f'{RESOURCE_GROUP}/v1', 'kind': kind, 'metadata': {'name': name}, **fields}


def pod(name, source, *references, **spec):
    """A pod that is bound already, with one container for each list of references."""
    containers = [
        {'name': f'c{n}', 'image': 'app', 'resources': {'claims': listed}}
        for n, listed in enumerate(references or [[]])
    ]
    spec = {'nodeName': 'node-1', 'resourceClaims': [{'name': 'e', **source}], 'containers': containers, **spec}
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': spec}


async def allocate(cluster, name, *numbers, **more):
    """Do the scheduler's part for a claim."""
    results = [
        {'request': request, 'driver': DRIVER, 'pool': 'node-1', 'device': f'gpu-{n}', **more}
        for request, n in zip('abb', numbers, strict=False)
    ]
    await cluster.patch(f'resourceclaim/{name}', {'metadata': {'finalizers': [CLAIM_FINALIZER]}})
    status = {'status': {'allocation': {'devices': {'results': results}}}}
    await cluster.patch(f'resourceclaim/{name}', status, subresource='status')


async def messages(cluster, reason):
    return [event['message'] for event in await cluster.list('events') if event['reason'] == reason]


async def test_a_pod_waits_for_its_generated_claim_and_each_container_gets_the_devices_of_its_requests(cluster):
    seen = {}

    async def app(container):
        seen[container.name] = container.env.get('GPU_DEVICES'), container.env.get('VISIBLE')

    cluster.image('app', app, run_for='10m')
    references = [{'name': 'e'}], [{'name': 'e', 'request': 'a'}], []
    await cluster.apply(pod('p', {'resourceClaimTemplateName': 't'}, *references, restartPolicy='Never'))
    await cluster.clock.advance('5s')
    assert 'resource claim template "t"' in (await messages(cluster, 'FailedResourceClaimCreation'))[0]
    await cluster.apply(of_group('ResourceClaimTemplate', 't', spec={'metadata': {'labels': {'a': 'b'}}, 'spec': SPEC}))
    await cluster.clock.advance('20s')
    [claim] = await cluster.list('resourceclaims', selector='a=b')
    assert name_of(claim).startswith('p-e-')
    assert any('is not allowed to use' in text for text in await messages(cluster, 'FailedPrepareDynamicResources'))
    assert not seen

    await allocate(cluster, name_of(claim), 0, 1, 2)
    await cluster.eventually('pod/p', 'Succeeded', within='15m')
    assert seen == {'c0': ('gpu-0,gpu-1,gpu-2', '0,1,2'), 'c1': ('gpu-0', '0'), 'c2': (None, None)}
    await cluster.eventually(f'resourceclaim/{name_of(claim)}', 'deleted')
    await cluster.settles()
    assert not await cluster.list('resourceclaims')


async def test_a_shared_claim_is_deallocated_when_its_last_pod_has_gone_and_counts_in_a_quota(cluster):
    hard = {
        f'{DRIVER}.deviceclass.{RESOURCE_GROUP}/devices': '5',
        f'requests.deviceclass.resource.kubernetes.io/{DRIVER}': '5',
    }
    quota = {'apiVersion': 'v1', 'kind': 'ResourceQuota', 'metadata': {'name': 'q'}, 'spec': {'hard': hard}}
    await cluster.apply(of_group('ResourceClaim', 'c', spec=SPEC), quota)
    await cluster.eventually('resourcequota/q', lambda found: found['status']['used'] == dict.fromkeys(hard, '2'))
    await allocate(cluster, 'c', 0, 1)
    await cluster.apply(*(pod(name, {'resourceClaimName': 'c'}) for name in 'ab'))
    await cluster.eventually('pods', 'Ready')
    await cluster.delete('pod/a')
    await cluster.eventually('resourceclaim/c', lambda c: [one['name'] for one in c['status']['reservedFor']] == ['b'])
    await cluster.delete('pod/b')
    await cluster.eventually('resourceclaim/c', lambda c: not c['status'] and 'finalizers' not in c['metadata'])

    await allocate(cluster, 'c', 0, 1)
    await cluster.delete('resourceclaim/c')
    await cluster.eventually('resourceclaim/c', 'deleted')


async def test_a_pod_that_asks_for_an_extended_resource_gets_devices_of_its_class_and_counts_once_in_a_quota(cluster):
    seen = []

    async def app(container):
        seen.append(container.env['VISIBLE'])

    cluster.image('app', app, run_for='1m')
    await cluster.patch(f'deviceclass/{DRIVER}', {'spec': {'extendedResourceName': 'a.io/gpu'}})
    hard = {'requests.a.io/gpu': '4'}
    await cluster.apply(
        {'apiVersion': 'v1', 'kind': 'ResourceQuota', 'metadata': {'name': 'q'}, 'spec': {'hard': hard}}
    )
    await cluster.settles()
    for name in 'ab':
        container = {'name': 'c', 'image': 'app', 'resources': {'limits': {'a.io/gpu': '2'}}}
        spec = {'containers': [container], 'restartPolicy': 'Never'}
        await cluster.apply({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': spec})
    await cluster.eventually('pods', 'Succeeded', within='5m')
    assert seen == ['0,1', '0,1']
    await cluster.settles()
    assert not await cluster.list('resourceclaims')


async def test_a_node_keeps_its_slices_and_reports_the_health_of_a_containers_devices(cluster):
    assert DRIVER in (await cluster.get(f'deviceclass/{DRIVER}'))['spec']['selectors'][0]['cel']['expression']
    [part] = await cluster.list('resourceslices')
    await cluster.delete(f'resourceslice/{name_of(part)}')
    await cluster.eventually(f'resourceslice/{name_of(part)}', lambda again: again['spec'] == part['spec'])
    await cluster.apply(of_group('ResourceClaim', 'c', spec=SPEC))
    await allocate(cluster, 'c', 0, 1)
    await cluster.apply(pod('p', {'resourceClaimName': 'c'}, [{'name': 'e', 'request': 'b'}]))

    def has_health(health):
        def check(found):
            [shown] = found['status']['containerStatuses'][0]['allocatedResourcesStatus']
            devices = [(one['resourceID'], one['health']) for one in shown['resources']]
            return (shown['name'], devices) == ('claim:e/b', [(f'{DRIVER}/node-1/gpu-1', health)])

        return check

    await cluster.eventually('pod/p', has_health('Healthy'))
    cluster.nodes['node-1'].restart()
    await cluster.patch('node/node-1', {'metadata': {'annotations': {'kubeling.dev/unhealthy-devices': 'gpu-1'}}})
    await cluster.eventually('pod/p', has_health('Unhealthy'))


async def test_taints_of_rules_and_slices_evict_the_pods_that_do_not_or_no_longer_tolerate_them(cluster):
    for name, number, more in (('now', 0, {}), ('later', 1, {'tolerations': PATIENT})):
        await cluster.apply(of_group('ResourceClaim', name, spec=SPEC), pod(name, {'resourceClaimName': name}))
        await allocate(cluster, name, number, **more)
    await cluster.eventually('pods', 'Ready')

    async def rule(effect, text):
        spec = {'deviceSelector': {'driver': DRIVER}, 'taint': TAINT | {'effect': effect}}
        await cluster.apply(of_group('DeviceTaintRule', 'r', spec=spec))
        await cluster.eventually('devicetaintrule/r', lambda r: text in r['status']['conditions'][0]['message'])

    await rule('None', '3 published devices selected. 2 allocated devices selected. 2 pods would be evicted in 1 ')
    assert len(await cluster.list('pods')) == 2
    await rule('NoExecute', '1 pod needs to be evicted in 1 namespace. 1 pod evicted since')
    await cluster.eventually('pod/now', 'deleted')
    await cluster.delete('devicetaintrule/r')
    await cluster.never('pod/later', 'deleted', within='11m')
    assert sorted(await messages(cluster, 'DeviceTaintManagerEviction')) == [
        'Cancelling deletion',
        'Marking for deletion',
    ]

    [part] = await cluster.list('resourceslices')
    part['spec']['devices'][1]['taints'] = [TAINT]
    await cluster.patch('pod/later', {'metadata': {'finalizers': ['a.io/look']}})
    await cluster.patch(f'resourceslice/{name_of(part)}', {'spec': part['spec']})
    await cluster.never('pod/later', 'DisruptionTarget', within='9m')
    evicted = await cluster.eventually('pod/later', lambda p: p['metadata']['deletionTimestamp'], within='2m')
    assert get_condition(evicted, 'DisruptionTarget')['reason'] == 'DeletionByDeviceTaintManager'


@pytest.mark.parametrize(
    ('tolerations', 'seconds'),
    [
        ([], 0),
        ([{'operator': 'Exists'}], 0),
        ([{**PATIENT[0], 'key': 'other'}], 0),
        ([*PATIENT, {**PATIENT[0], 'tolerationSeconds': 5}], 5),
        ([*PATIENT, {'operator': 'Exists', 'effect': 'NoExecute'}], None),
    ],
)
def test_the_shortest_toleration_that_names_the_effect_counts_unless_one_has_no_end(tolerations, seconds):
    assert tolerated_s({'tolerations': tolerations}, TAINT) == seconds


def test_a_long_name_of_a_pod_is_cut_in_proportion_for_its_claim():
    owner = {'metadata': {'name': 'p' * 100, 'namespace': 'n', 'uid': 'u'}}
    claim = from_template(owner, {'name': 'e' * 50}, {'spec': {'spec': SPEC}}, blocks_deletion=False)
    assert get_path(claim, 'metadata.generateName') == f'{"p" * 37}-{"e" * 18}'
