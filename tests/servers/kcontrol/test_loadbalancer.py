"""The running controller gives out and takes back the addresses of load balancers."""

import pytest

from kcore.contracts.balancer import CONDITION, RESERVED_ANNOTATION, entries_of
from kcore.meta.gvk import CONFIGMAPS, EVENTS, NODES, SERVICES
from kcore.meta.objects import get_condition
from tests.support.kcontrol.loadbalancers import NET, service


async def test_addresses_follow_the_settings_and_a_freed_one_goes_to_a_waiting_service(admin, controllers, until):
    async def expect(**wanted):
        async def holds():
            found = {n: entries_of(await admin.get(SERVICES, n, 'default')) for n in wanted}
            return {n: ','.join(e['ip'] for e in entries) for n, entries in found.items()} == wanted

        await until(holds)

    async def warned():
        events = (await admin.list(EVENTS, 'default')).items
        return any('is invalid: "node"' in e['message'] and e['type'] == 'Warning' for e in events)

    for made in (service('a'), service('b'), service('classy', loadBalancerClass='x.io/y'), service('foreign')):
        await admin.create(SERVICES, made)
    status = {'status': service('', held='127.2.0.1')['status']}
    await admin.patch(SERVICES, 'foreign', status, 'default', subresource='status')
    await controllers('loadbalancer')
    await expect(a=f'{NET}.2', b=f'{NET}.3')
    meta = {'name': 'load-balancer', 'namespace': 'kube-system'}
    await admin.create(CONFIGMAPS, {'metadata': meta, 'data': {'addresses': 'node'}})
    await until(warned)
    await expect(a=f'{NET}.2', b=f'{NET}.3')
    await admin.patch(CONFIGMAPS, 'load-balancer', {'data': {'addresses': 'nodes'}}, 'kube-system')
    status = {
        'conditions': [{'type': 'Ready', 'status': 'True'}],
        'addresses': [{'type': 'InternalIP', 'address': '127.1.0.1'}],
    }
    await admin.create(NODES, {'metadata': {'name': 'n'}, 'status': status})
    await expect(a='127.1.0.1', b='')
    await admin.patch(SERVICES, 'a', {'spec': {'type': 'NodePort'}}, 'default')
    await expect(a='', b='127.1.0.1', classy='', foreign='127.2.0.1')
    assert not (await admin.get(SERVICES, 'a', 'default'))['status'].get('conditions')


@pytest.mark.parametrize('has_agent', [True, False])
async def test_beside_a_real_agent_a_port_of_another_program_is_refused_until_the_service_is_created_again(
    admin, controllers, until, monkeypatch, has_agent
):
    async def is_served(name):
        async def decided():
            return get_condition(await admin.get(SERVICES, name, 'default'), CONDITION)

        await until(decided)
        return bool(entries_of(await admin.get(SERVICES, name, 'default')))

    taken = {(8080, 'TCP')}
    monkeypatch.setattr('kcore.ports.is_taken', lambda _address, *port: port in taken)
    notes = {RESERVED_ANNOTATION: '127.0.0.1:10250'} if has_agent else {}
    await admin.create(NODES, {'metadata': {'name': 'n', 'annotations': notes}})
    await controllers('loadbalancer')
    await admin.create(SERVICES, service('a', 8080))
    assert await is_served('a') != has_agent
    taken.clear()
    await admin.create(SERVICES, service('b', 8081))
    assert await is_served('b')
    assert await is_served('a') != has_agent
    await admin.delete(SERVICES, 'a', 'default')
    await admin.create(SERVICES, service('a', 8080))
    assert await is_served('a')


async def test_a_port_that_is_taken_at_one_address_of_the_machine_is_served_at_another(
    admin, controllers, until, monkeypatch
):
    async def decided():
        return get_condition(await admin.get(SERVICES, 'a', 'default'), CONDITION)

    monkeypatch.setattr('kcore.ports.is_taken', lambda address, *_: address == '192.0.2.1')
    await admin.create(NODES, {'metadata': {'name': 'n', 'annotations': {RESERVED_ANNOTATION: '127.0.0.1:10250'}}})
    meta = {'name': 'load-balancer', 'namespace': 'kube-system'}
    await admin.create(CONFIGMAPS, {'metadata': meta, 'data': {'addresses': '192.0.2.1-192.0.2.2'}})
    await admin.create(SERVICES, service('a', 8080))
    await controllers('loadbalancer')
    await until(decided)
    assert (await decided())['message'] == 'Assigned 192.0.2.2'
