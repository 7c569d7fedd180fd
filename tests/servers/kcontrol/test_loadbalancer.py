"""The running controller gives out and takes back the addresses of load balancers."""

from kcore.contracts.balancer import entries_of
from kcore.meta.gvk import CONFIGMAPS, EVENTS, NODES, SERVICES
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
