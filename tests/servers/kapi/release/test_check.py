"""What `kctl upgrade --check` is told about objects and clients."""

from kapi.release.clients import USES_MAX, DeprecatedUses
from kcore.features.choice import CHECK_PATH, RELEASE_PATH
from kcore.meta.gvk import PODS
from tests.support.kapi.cached import store

DEFAULT = '/api/v1/namespaces/default'
SECURITY = 'pod-security.kubernetes.io'
ROLES = '/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles'
READY = {'type': 'Ready', 'status': 'True', 'reason': 'Up', 'message': '', 'lastTransitionTime': '2026-01-01T00:00:00Z'}


async def findings(api, release):
    reply = await api.post(CHECK_PATH, {'release': release})
    assert reply.status == 200, reply.text
    return {f['subject']: (f['verdict'], f['clients'], f['message']) for f in reply.json['findings']}


async def test_the_check_names_the_objects_and_clients_that_a_later_release_objects_to(serve):
    async with serve(kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        ada = await world.user('ada', 'system:masters')
        assert await findings(api, '1.37') == {}

        async def create(path, name, **fields):
            reply = await api.post(f'{path}?fieldManager=helm', {'metadata': {'name': name}, **fields})
            assert reply.status == 201, reply.text

        await create(f'{DEFAULT}/services', 'outer', spec={'ports': [{'port': 80}], 'externalIPs': ['192.0.2.9']})
        outer = (await api.get(f'{DEFAULT}/services/outer')).json
        outer['status'] = {'conditions': [READY]}
        reply = await api.put(f'{DEFAULT}/services/outer/status?fieldManager=writes-only-status', outer)
        assert reply.status == 200, reply.text
        await create(f'{DEFAULT}/services', 'plain', spec={'ports': [{'port': 80}]})
        pod = {'containers': [{'name': 'c', 'image': 'i'}], 'dnsConfig': {'nameservers': ['127.0.0.010']}}
        await create(f'{DEFAULT}/podtemplates', 'zeros', template={'spec': pod})
        for name, verbs in (('reader', ['get']), ('debugger', ['get', 'create'])):
            await create(ROLES, name, rules=[{'apiGroups': [''], 'resources': ['pods/exec'], 'verbs': verbs}])
        for _ in range(2):
            await ada.get(f'{DEFAULT}/endpoints', headers={'User-Agent': 'balancer/1'})

        assert (await findings(api, '1.34')).keys() == {'user ada'}
        found = await findings(api, '1.37')
        assert {subject: finding[:2] for subject, finding in found.items()} == {
            'PodTemplate default/zeros': ('refused', ['helm']),
            'Role default/reader': ('refused', ['helm']),
            'Service default/outer': ('deprecated', ['helm']),
            'user ada': ('deprecated', ['balancer/1']),
        }
        assert found['user ada'][2].endswith('EndpointSlice (2 requests)')
        assert (await api.get(RELEASE_PATH)).json['release'] == '1.33'


async def test_the_check_names_the_pods_that_admission_or_their_node_would_refuse(serve):
    async with serve(kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        probed = {
            'containers': [{'name': 'c', 'image': 'i', 'livenessProbe': {'tcpSocket': {'host': 'db', 'port': 1}}}]
        }
        for name, version in (('latest', 'latest'), ('pinned', 'v1.33')):
            labels = {f'{SECURITY}/enforce': 'baseline', f'{SECURITY}/enforce-version': version}
            await api.post('/api/v1/namespaces', {'metadata': {'name': name, 'labels': labels}})
            template = {'metadata': {'name': 't'}, 'template': {'spec': probed}}
            assert (await api.post(f'/api/v1/namespaces/{name}/podtemplates', template)).status == 201
        mirror = {
            'metadata': {'name': 'static', 'annotations': {'kubernetes.io/config.mirror': 'x'}},
            'spec': probed | {'nodeName': 'n', 'volumes': [{'name': 'v', 'configMap': {'name': 'c'}}]},
        }
        assert (await api.post(f'{DEFAULT}/pods', mirror)).status == 201
        stray = {'kind': 'PodTemplate', 'metadata': {'name': 't', 'namespace': 'gone'}, 'template': {'spec': probed}}
        await store(world.server.cache, 'podtemplates/gone/t', stray)  # a namespace whose finalizers were taken away
        found = await findings(api, '1.34')
        assert found.keys() == {'PodTemplate latest/t', 'Pod default/static'}
        assert found['PodTemplate latest/t'][2].startswith('violates PodSecurity "baseline:latest"')
        assert 'will stop this static pod' in found['Pod default/static'][2]


def test_clients_cannot_make_the_list_of_uses_grow_without_bound():
    uses = DeprecatedUses()
    for number in range(USES_MAX + 5):
        uses.note(PODS, 'ada', f'agent/{number}')
    assert len(uses.requests) == USES_MAX
