"""Upstream's conformance tests of Endpoints and EndpointSlices, on the real API server with a pretended node agent.

Bodies are our own: what a test of upstream demands, said shorter.
"""
# ruff: noqa: E501 — upstream's names are kept whole

import asyncio

import pytest

from kcore.meta.gvk import ENDPOINTS, ENDPOINTSLICES, PODS, SERVICES
from kcore.meta.objects import labels_of, name_of
from tests.support.conformance.controllers.workloads import bare_pod

conformance = pytest.mark.conformance
BOTH = ('endpoints', 'endpointslice')
OF_SERVICE = 'kubernetes.io/service-name'


def service(name: str, ports: dict[str, int | str], **spec) -> dict:
    listed = [{'name': n, 'port': 80 + i, 'targetPort': target} for i, (n, target) in enumerate(ports.items())]
    body = {'ports': listed, 'selector': {'app': name}, **spec}
    return {'metadata': {'name': name, 'namespace': 'default'}, 'spec': body}


def listening(name: str, app: str, **ports: int) -> dict:
    pod = bare_pod(name, app=app)
    pod['spec']['containers'][0]['ports'] = [{'name': n, 'containerPort': p} for n, p in ports.items()]
    return pod


@pytest.fixture
def reachable(admin):
    """What a service leads to: {(pod, port)}, as Endpoints and as slices say it."""

    def by_endpoints(found) -> set:
        return {
            (a['targetRef']['name'], p['port'])
            for s in (found or {}).get('subsets') or ()
            for a in s.get('addresses') or ()
            for p in s.get('ports') or ()
        }

    async def ask(name: str) -> tuple[set, set]:
        held = [e for e in (await admin.list(ENDPOINTS, 'default')).items if name_of(e) == name]
        slices = (await admin.list(ENDPOINTSLICES, 'default', label_selector=f'{OF_SERVICE}={name}')).items
        ready = {
            (e['targetRef']['name'], p['port'])
            for s in slices
            for e in s.get('endpoints') or ()
            for p in s.get('ports') or ()
            if e['conditions'].get('ready')
        }
        return by_endpoints(held[0] if held else None), ready

    def leads_to(name: str, *wanted: tuple[str, int]):
        async def same() -> bool:
            return await ask(name) == ({*wanted}, {*wanted})

        return same

    return leads_to


@conformance('[sig-network] Services should serve a basic endpoint from pods [Conformance]')
@conformance('[sig-network] Services should serve multiport endpoints from pods [Conformance]')
async def test_the_endpoints_of_a_service_follow_its_pods_and_their_ports(admin, agent, controllers, until, reachable):
    await controllers(*BOTH)
    await admin.create(SERVICES, service('multi', {'front': 100, 'back': 'second'}))
    await until(reachable('multi'))
    await admin.create(PODS, listening('one', 'multi', first=100))
    await until(reachable('multi', ('one', 100)))
    await admin.create(PODS, listening('two', 'multi', second=101))
    await until(reachable('multi', ('one', 100), ('two', 100), ('two', 101)))
    await admin.delete(PODS, 'one', 'default')
    await until(reachable('multi', ('two', 100), ('two', 101)))
    await admin.delete(PODS, 'two', 'default')
    await until(reachable('multi'))


@conformance(
    '[sig-network] EndpointSlice should create Endpoints and EndpointSlices for Pods matching a Service [Conformance]'
)
async def test_each_service_of_a_pod_gets_endpoints_and_slices(admin, agent, controllers, until, reachable):
    await controllers(*BOTH, 'gc')
    for name, extra in (('a', 7100), ('b', 7101)):
        await admin.create(PODS, listening(name, 'pair', web=extra))
    await admin.create(SERVICES, service('pair', {'door': 'web'}))
    await admin.create(
        SERVICES,
        service('only', {'example': 'web', 'none': 7102}, selector={'one': 'yes'}, publishNotReadyAddresses=True),
    )
    await admin.patch(PODS, 'a', {'metadata': {'labels': {'one': 'yes'}}}, 'default')
    await until(reachable('pair', ('a', 7100), ('b', 7101)))
    await until(reachable('only', ('a', 7100), ('a', 7102)))
    slices = (await admin.list(ENDPOINTSLICES, 'default', label_selector=f'{OF_SERVICE}=pair')).items
    for found in slices:
        assert found['addressType'] == 'IPv4'
        assert labels_of(found)['endpointslice.kubernetes.io/managed-by'] == 'endpointslice-controller.k8s.io'
        assert found['metadata']['ownerReferences'][0]['name'] == 'pair'
        assert all(e['nodeName'] == 'node-1' for e in found['endpoints'])
    # Pods of one name but different numbers need a slice each.
    assert sorted(s['ports'][0]['port'] for s in slices) == [7100, 7101]


@conformance(
    'EndpointSlice should create and delete EndpointSlices for a Service with a selector that matches no pods',
    'EndpointsController should create and delete Endpoints for a Service with a selector that matches no pods',
)
async def test_a_service_without_pods_has_endpoints_and_a_slice_until_it_is_deleted(admin, controllers, until, exists):
    await controllers(*BOTH, 'gc')
    await admin.create(SERVICES, service('lonely', {'example': 80}))

    async def there(wanted: bool) -> bool:
        slices = (await admin.list(ENDPOINTSLICES, 'default', label_selector=f'{OF_SERVICE}=lonely')).items
        held = await exists(admin, ENDPOINTS, 'lonely', 'default')
        return bool(slices) == (held is not None) == wanted

    await until(lambda: there(True))
    assert not (await admin.get(ENDPOINTS, 'lonely', 'default')).get('subsets')
    [empty] = await admin.list(ENDPOINTSLICES, 'default', label_selector=f'{OF_SERVICE}=lonely')
    assert not empty.get('endpoints')
    assert labels_of(empty)['endpointslice.kubernetes.io/managed-by'] == 'endpointslice-controller.k8s.io'
    await admin.delete(SERVICES, 'lonely', 'default')
    await until(lambda: there(False))


@conformance('EndpointsController should create Endpoints for Pods matching a Service')
async def test_endpoints_have_a_subset_for_each_number_of_a_named_port(admin, agent, controllers, until, reachable):
    await controllers(*BOTH)
    first = listening('left', 'shared', door=7100)
    first['metadata']['labels']['left'] = 'on'
    await admin.create(PODS, first)
    await admin.create(PODS, listening('right', 'shared', door=7101, hatch=7102))
    for name, selector, target, wanted in (
        ('by-number', {'left': 'on'}, 7100, [('left', 7100)]),
        ('by-name', {'app': 'shared'}, 'door', [('left', 7100), ('right', 7101)]),
    ):
        await admin.create(SERVICES, service(name, {'http': target}, selector=selector, publishNotReadyAddresses=True))
        await until(reachable(name, *wanted))
        subsets = (await admin.get(ENDPOINTS, name, 'default'))['subsets']
        assert len(subsets) == len(wanted)
        for subset in subsets:
            [address] = subset['addresses']
            [port] = subset['ports']
            pod = await admin.get(PODS, address['targetRef']['name'], 'default')
            assert (address['ip'], port['name'], port['protocol']) == (pod['status']['podIP'], 'http', 'TCP')


@conformance('[sig-network] API Server should have Endpoints and EndpointSlices pointing to API Server [Conformance]')
async def test_the_kubernetes_service_has_endpoints_and_a_slice(admin):
    at = admin.config.servers[0].removeprefix('http://')
    held = await admin.get(ENDPOINTS, 'kubernetes', 'default')
    subset = held['subsets'][0]
    assert f'{subset["addresses"][0]["ip"]}:{subset["ports"][0]["port"]}' == at
    (found,) = (await admin.list(ENDPOINTSLICES, 'default', label_selector=f'{OF_SERVICE}=kubernetes')).items
    assert found['endpoints'][0]['addresses'] == [subset['addresses'][0]['ip']]
    assert found['ports'][0]['port'] == subset['ports'][0]['port']


@conformance(
    '[sig-network] EndpointSliceMirroring should mirror a custom Endpoints resource through create update and delete [Conformance]'
)
async def test_manual_endpoints_are_mirrored_to_slices_as_they_change(admin, controllers, until):
    await controllers('endpointslicemirroring', *BOTH, 'gc')
    body = service('mirrored', {'p': 80})
    del body['spec']['selector']
    await admin.create(SERVICES, body)
    subset = {'addresses': [{'ip': '10.40.0.7'}], 'ports': [{'name': 'p', 'port': 80}]}
    await admin.create(ENDPOINTS, {'metadata': {'name': 'mirrored', 'namespace': 'default'}, 'subsets': [subset]})

    async def mirrored(*wanted: str) -> bool:
        slices = (await admin.list(ENDPOINTSLICES, 'default', label_selector=f'{OF_SERVICE}=mirrored')).items
        by = 'endpointslice.kubernetes.io/managed-by'
        assert all(labels_of(s)[by] == 'endpointslicemirroring-controller.k8s.io' for s in slices)
        return [a for s in slices for e in s['endpoints'] for a in e['addresses']] == [*wanted]

    await until(lambda: mirrored('10.40.0.7'))
    changed = {**subset, 'addresses': [{'ip': '10.40.0.8'}]}
    await admin.patch(ENDPOINTS, 'mirrored', {'subsets': [changed]}, 'default')
    await until(lambda: mirrored('10.40.0.8'))
    await admin.delete(ENDPOINTS, 'mirrored', 'default')
    await until(mirrored)


@conformance('[sig-network] Service endpoints latency should not be very high [Conformance]')
async def test_many_services_made_at_once_get_their_endpoints(admin, agent, controllers, until):
    """Upstream allows 20 s for the median of 200; here each of fewer must come within that, whatever the machine."""
    await controllers(*BOTH)
    await admin.create(PODS, listening('svc', 'many', web=80))
    await asyncio.gather(
        *(admin.create(SERVICES, service(f'latency-{i}', {'web': 'web'}, selector={'app': 'many'})) for i in range(40))
    )

    async def all_served() -> bool:
        served = [e for e in (await admin.list(ENDPOINTS, 'default')).items if name_of(e).startswith('latency-')]
        return len([e for e in served if (e.get('subsets') or [{}])[0].get('addresses')]) == 40

    await until(all_served)
