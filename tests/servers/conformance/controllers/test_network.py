"""Upstream's conformance tests of services and their endpoints that need controllers, but no data plane."""

import pytest

from kcore.meta.gvk import CONFIGMAPS, ENDPOINTS, ENDPOINTSLICES, NAMESPACES, SERVICES
from kubeling.testing.site import API

conformance = pytest.mark.conformance


@pytest.fixture
def slices_of(admin):
    """All addresses and ports of a service's slices, sorted."""

    async def ask(service: str) -> tuple[list[str], list[tuple[str, int]]]:
        found = (
            await admin.list(ENDPOINTSLICES, 'default', label_selector=f'kubernetes.io/service-name={service}')
        ).items
        addresses = sorted(a for s in found for e in s.get('endpoints') or () for a in e['addresses'])
        return addresses, sorted({(p['name'], p['port']) for s in found for p in s.get('ports') or ()})

    return ask


@conformance('API Server should have Endpoints and EndpointSlices pointing to API Server')
async def test_endpoints_and_slices_point_to_the_api_server(admin, until, exists, slices_of):
    async def published():
        found = await exists(admin, ENDPOINTS, 'kubernetes', 'default')
        return (found or {}).get('subsets')

    [subset] = await until(published)
    port = int(admin.config.servers[0].rpartition(':')[2])
    assert ([a['ip'] for a in subset['addresses']], [p['port'] for p in subset['ports']]) == ([API[0]], [port])
    await until(lambda: _is(slices_of('kubernetes'), ([API[0]], [('https', port)])))


async def _is(asked, wanted) -> bool:
    return await asked == wanted


@conformance('EndpointSliceMirroring should mirror a custom Endpoints resource through create update and delete')
async def test_endpoints_written_by_hand_are_mirrored(admin, controllers, until, slices_of):
    await controllers('endpointslicemirroring', 'gc')
    meta = {'name': 'handmade', 'namespace': 'default'}
    await admin.create(
        SERVICES, {'metadata': meta, 'spec': {'ports': [{'name': 'web', 'port': 80, 'protocol': 'TCP'}]}}
    )
    ports = [{'name': 'web', 'port': 80, 'protocol': 'TCP'}]
    made = await admin.create(
        ENDPOINTS, {'metadata': meta, 'subsets': [{'addresses': [{'ip': '10.40.0.7'}], 'ports': ports}]}
    )
    await until(lambda: _is(slices_of(meta['name']), (['10.40.0.7'], [('web', 80)])))
    [mirror] = (
        await admin.list(ENDPOINTSLICES, 'default', label_selector=f'kubernetes.io/service-name={meta["name"]}')
    ).items
    assert (
        mirror['metadata']['labels']['endpointslice.kubernetes.io/managed-by']
        == 'endpointslicemirroring-controller.k8s.io'
    )
    made['subsets'][0]['addresses'][0]['ip'] = '10.40.0.8'
    await admin.update(ENDPOINTS, made)
    await until(lambda: _is(slices_of(meta['name']), (['10.40.0.8'], [('web', 80)])))
    await admin.delete(ENDPOINTS, meta['name'], 'default')
    await until(lambda: _is(slices_of(meta['name']), ([], [])))


@conformance('Namespaces [Serial] should ensure that all services are removed when a namespace is deleted')
async def test_deleting_a_namespace_deletes_its_services(admin, controllers, until, exists):
    await controllers('namespace')
    await admin.create(NAMESPACES, {'metadata': {'name': 'fair'}})
    spec = {'selector': {'app': 'stall'}, 'ports': [{'port': 80}]}
    await admin.create(SERVICES, {'metadata': {'name': 'stall', 'namespace': 'fair'}, 'spec': spec})
    await admin.delete(NAMESPACES, 'fair')

    async def gone() -> bool:
        return await exists(admin, NAMESPACES, 'fair') is None

    await until(gone)
    await admin.create(NAMESPACES, {'metadata': {'name': 'fair'}})
    assert (await admin.list(SERVICES, 'fair')).items == []


@conformance('ServiceAccounts should guarantee kube-root-ca.crt exist in any namespace')
async def test_every_namespace_has_the_root_certificate(admin, controllers, until, exists):
    await controllers('rootca')
    name = 'kube-root-ca.crt'

    async def right() -> bool:
        found = await exists(admin, CONFIGMAPS, name, 'default')
        return found is not None and 'BEGIN CERTIFICATE' in (found.get('data') or {}).get('ca.crt', '')

    await until(right)
    first = (await admin.get(CONFIGMAPS, name, 'default'))['metadata']['uid']
    await admin.delete(CONFIGMAPS, name, 'default')

    async def again() -> bool:
        return await right() and (await admin.get(CONFIGMAPS, name, 'default'))['metadata']['uid'] != first

    await until(again)
    await admin.patch(CONFIGMAPS, name, {'data': {'ca.crt': ''}}, 'default')
    await until(right)
