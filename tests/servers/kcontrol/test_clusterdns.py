"""The controller creates and restores the Service of the name servers."""

from kcore.contracts.clusterdns import ADDRESS_ANNOTATION
from kcore.meta.gvk import ENDPOINTS, ENDPOINTSLICES, NODES, SERVICES

DNS = 'kube-dns'
ADDRESS = '127.96.0.10'


def node(name: str, address: str = '', ready: str = 'True') -> dict:
    annotations = {ADDRESS_ANNOTATION: address} if address else {}
    conditions = [{'type': 'Ready', 'status': ready}]
    return {'metadata': {'name': name, 'annotations': annotations}, 'status': {'conditions': conditions}}


async def test_the_dns_service_is_created_once_a_node_has_a_name_server_and_returns_when_deleted(
    admin, controllers, until, exists
):
    await controllers('clusterdns', 'endpointslicemirroring', cluster_dns=ADDRESS)
    await admin.create(NODES, {'metadata': {'name': 'n1', 'annotations': {ADDRESS_ANNOTATION: '127.128.0.1:10053'}}})
    await admin.patch(NODES, 'n1', {'status': node('n1')['status']}, subresource='status')

    async def served() -> bool:
        found = await exists(admin, ENDPOINTS, DNS, 'kube-system')
        return bool(found) and [a['ip'] for s in found['subsets'] for a in s.get('addresses', ())] == ['127.128.0.1']

    await until(served)
    service = await admin.get(SERVICES, DNS, 'kube-system')
    assert service['spec']['clusterIP'] == ADDRESS
    assert service['metadata']['labels']['k8s-app'] == DNS
    assert [(p['name'], p['port'], p['protocol']) for p in service['spec']['ports']] == [
        ('dns', 53, 'UDP'),
        ('dns-tcp', 53, 'TCP'),
    ]

    async def sliced() -> bool:
        selector = f'kubernetes.io/service-name={DNS}'
        slices = (await admin.list(ENDPOINTSLICES, 'kube-system', label_selector=selector)).items
        return [(e['addresses'], e['conditions']['ready']) for s in slices for e in s['endpoints']] == [
            (['127.128.0.1'], True)
        ]

    await until(sliced)
    await admin.delete(SERVICES, DNS, 'kube-system')

    async def back() -> bool:
        found = await exists(admin, SERVICES, DNS, 'kube-system')
        return bool(found) and found['metadata']['uid'] != service['metadata']['uid']

    await until(back)
    await admin.patch(NODES, 'n1', {'status': node('n1', ready='Unknown')['status']}, subresource='status')

    async def unready() -> bool:
        held = await admin.get(ENDPOINTS, DNS, 'kube-system')
        return [a['ip'] for s in held['subsets'] for a in s.get('notReadyAddresses', ())] == ['127.128.0.1']

    await until(unready)
