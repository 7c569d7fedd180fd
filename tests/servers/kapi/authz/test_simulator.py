"""The node simulator writes only for simulated nodes. Its role and NodeRestriction ensure that together."""

import pytest

from kcore.contracts import simulation

NODES = '/api/v1/nodes'
PODS = '/api/v1/namespaces/default/pods'
LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases'
SLICES = '/apis/resource.k8s.io/v1/resourceslices'
SIMULATED = 'simulated-1'
NETWORKS = {SIMULATED: '250.0.1.0/24', 'simulated-2': '10.0.2.0/24', 'oak': '250.0.3.0/24', 'elm': '10.0.4.0/24'}
"""The podCIDR of each node. The second has only the name of a simulated node, and the third only its network."""
NOTE = {'metadata': {'annotations': {'a': 'b'}}}
FAILED = {'status': {'phase': 'Failed'}}


def node(name, network):
    return {'metadata': {'name': name}, 'spec': {'podCIDR': network}}


def pod(name, node_name):
    return {'metadata': {'name': name}, 'spec': {'nodeName': node_name, 'containers': [{'name': 'c', 'image': 'i'}]}}


def device_slice(name, **place):
    pool = {'name': 'p', 'resourceSliceCount': 1}
    return {'metadata': {'name': name}, 'spec': {'driver': 'example.com', 'pool': pool, **place}}


def writes_for(name):
    """Each write that the simulator makes for a node, as method, path and body."""
    return [
        ('PATCH', f'{NODES}/{name}', {'spec': {'taints': [{'key': 'a', 'effect': 'NoSchedule'}]}}),
        ('PATCH', f'{NODES}/{name}/status', NOTE),
        ('PATCH', f'{PODS}/{name}/status', FAILED),
        ('DELETE', f'{PODS}/{name}', None),
        ('PATCH', f'{LEASES}/{name}', NOTE),
        ('POST', SLICES, device_slice('new', nodeName=name)),
        ('PUT', f'{SLICES}/{name}', device_slice(name, nodeName=name)),
        ('DELETE', f'{SLICES}/{name}', None),
    ]


ALLOWED = [
    *writes_for(SIMULATED),
    ('POST', NODES, node('simulated-9', '250.0.9.0/24')),
    ('POST', LEASES, {'metadata': {'name': 'simulated-9'}}),  # it may arrive before its Node is in the cache
]
REFUSED = [
    *(write for name in NETWORKS if name != SIMULATED for write in writes_for(name)),
    ('POST', NODES, node('simulated-9', '10.0.9.0/24')),
    ('POST', NODES, node('ash', '250.0.9.0/24')),
    ('POST', LEASES, {'metadata': {'name': 'ash'}}),
    ('POST', LEASES.replace('kube-node-lease', 'kube-system'), {'metadata': {'name': SIMULATED}}),
    ('POST', SLICES, device_slice(f'{SIMULATED}-all', allNodes=True)),
    ('PATCH', f'{NODES}/{SIMULATED}', {'metadata': {'labels': {'node-restriction.kubernetes.io/zone': 'safe'}}}),
    ('PATCH', f'{PODS}/{SIMULATED}/status', {'metadata': {'labels': {'app': 'web'}}}),
    ('PATCH', f'{PODS}/unbound/status', FAILED),
    ('PATCH', f'{PODS}/elm/status', FAILED | {'spec': {'nodeName': SIMULATED}}),
    ('DELETE', f'{PODS}/unbound', None),
    ('DELETE', f'{PODS}/simulated-9', None),
    # Its role has none of these.
    ('DELETE', f'{NODES}/{SIMULATED}', None),
    ('PATCH', f'{PODS}/{SIMULATED}', NOTE),
    ('POST', PODS, pod('new', SIMULATED)),
    ('POST', f'{PODS}/{SIMULATED}/eviction', {'metadata': {'name': SIMULATED}}),
    ('POST', '/api/v1/namespaces/default/serviceaccounts/default/token', {}),
    *(('GET', path, None) for path in ('/api/v1/secrets', f'{PODS}/elm/log', f'{NODES}/elm/proxy/pods')),
]


async def test_the_simulator_writes_for_simulated_nodes_and_for_nothing_else(world, api):
    objects = [(PODS, pod('unbound', '')), (PODS, pod('simulated-9', 'elm'))]
    for name, network in NETWORKS.items():
        objects += [(NODES, node(name, network)), (PODS, pod(name, name))]
        objects += [(LEASES, {'metadata': {'name': name}}), (SLICES, device_slice(name, nodeName=name))]
    for path, obj in objects:
        assert (await api.post(path, obj)).status == 201, obj
    await api.get(NODES)  # a read waits for the cache
    simulator = await world.user(simulation.SIMULATOR_USER)
    for requests, statuses in ((ALLOWED, {200, 201}), (REFUSED, {403})):
        for method, path, body in requests:
            media = 'application/merge-patch+json' if method == 'PATCH' else 'application/json'
            response = await simulator.call(method, f'{path}?dryRun=All', body, headers={'Content-Type': media})
            assert response.status in statuses, (method, path, response.text)


@pytest.mark.parametrize('modes', [('Node', 'RBAC'), ('RBAC',)])
async def test_the_simulator_gets_only_the_secrets_that_simulated_pods_name(serve, modes):
    secrets = '/api/v1/namespaces/default/secrets'
    async with serve(authorization_mode=modes) as world:
        api = await world.user('admin', 'system:masters')
        for name in ('simulated-1', 'elm'):
            body = pod(name, name)
            body['spec']['containers'][0]['envFrom'] = [{'secretRef': {'name': name}}]
            assert (await api.post(PODS, body)).status == 201
            assert (await api.post(secrets, {'metadata': {'name': name}})).status == 201
        simulator = await world.user(simulation.SIMULATOR_USER)
        assert (await simulator.get(f'{secrets}/simulated-1')).status == 200
        for path in (f'{secrets}/elm', secrets, '/api/v1/namespaces/kube-system/secrets/simulated-1'):
            assert (await simulator.get(path)).status == 403, path
        assert (await simulator.delete(f'{secrets}/simulated-1')).status == 403
        assert (await (await world.user('eve')).get(f'{secrets}/simulated-1')).status == 403
