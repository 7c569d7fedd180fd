"""What the API server keeps from tenants: programs of the machine, streams, external addresses, cached images."""

from typing import Any

from kcore.contracts.programs import HELLO, POD_NETWORK_ANNOTATION

CORE = '/api/v1/namespaces/default'
PROGRAMS = ('host:/bin/sh', 'py://os:getcwd', 'venv:/srv/requirements.txt')
ENFORCE = 'pod-security.kubernetes.io/enforce'


def pod(name: str, image: str = 'busybox', **spec: Any) -> dict[str, Any]:
    return {'metadata': {'name': name}, 'spec': {'containers': [{'name': 'c', 'image': image}], **spec}}


async def attempts(api: Any, image: str) -> list[Any]:
    """The answers to this image in a container, an init container, an ephemeral container and an update of `plain`."""
    other = [{'name': 'other', 'image': image}]
    update = [{'op': 'replace', 'path': '/spec/containers/0/image', 'value': image}]
    return [
        await api.post(f'{CORE}/pods?dryRun=All', pod('p', image)),
        await api.post(f'{CORE}/pods?dryRun=All', pod('p', initContainers=other)),
        await api.patch(f'{CORE}/pods/plain/ephemeralcontainers?dryRun=All', {'spec': {'ephemeralContainers': other}}),
        await api.patch(f'{CORE}/pods/plain?dryRun=All', update, 'json-patch'),
    ]


async def warning_of_a_deployment(api: Any) -> str:
    template = {**pod('', PROGRAMS[0]), 'metadata': {'labels': {'a': 'b'}}}
    body = {'metadata': {'name': 'd'}, 'spec': {'selector': {'matchLabels': {'a': 'b'}}, 'template': template}}
    made = await api.post('/apis/apps/v1/namespaces/default/deployments', body)
    assert made.status == 201
    return str(made.headers['Warning'])


async def test_baseline_refuses_host_programs_and_the_host_network(api: Any) -> None:
    await api.post(f'{CORE}/pods', pod('plain'))
    await api.post(f'{CORE}/pods', pod('earlier', PROGRAMS[0]))
    for image in PROGRAMS:
        assert all(answer.status < 300 for answer in await attempts(api, image))
    labels = {ENFORCE: 'baseline', f'{ENFORCE}-version': 'v1.0', 'pod-security.kubernetes.io/warn': 'baseline'}
    labelled = await api.patch(CORE, {'metadata': {'labels': labels}})
    assert 'earlier: programs of the machine' in str(labelled.headers.getall('Warning'))
    await api.get(CORE)
    for image in (*PROGRAMS, HELLO):
        for answer in await attempts(api, image):
            assert answer.status == 403, answer.text
            assert 'programs of the machine' in answer.text
    assert 'programs of the machine' in await warning_of_a_deployment(api)
    for network, status in (('host', 403), ('own', 200)):
        assert (
            await api.patch(f'{CORE}/pods/plain', {'metadata': {'annotations': {POD_NETWORK_ANNOTATION: network}}})
        ).status == status


async def test_a_cluster_can_refuse_programs_of_the_machine_in_every_namespace(serve: Any) -> None:
    async with serve(machine_programs='refuse') as world:
        api = await world.user('admin', 'system:masters')
        await api.post(f'{CORE}/pods', pod('plain'))
        for image in PROGRAMS:
            for answer in await attempts(api, image):
                assert answer.status == 403, answer.text
                assert 'start the API server with --machine-programs allow' in answer.text
        assert all(answer.status < 300 for answer in await attempts(api, HELLO))
        assert '--machine-programs allow' in await warning_of_a_deployment(api)

        mirror = pod('static', PROGRAMS[0], nodeName='n')
        mirror['metadata']['annotations'] = {'kubernetes.io/config.mirror': 'x'}
        assert (await api.post(f'{CORE}/pods', mirror)).status == 403
        node = await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}})
        owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': 'n', 'uid': node.json['metadata']['uid']}
        mirror['metadata']['ownerReferences'] = [{**owner, 'controller': True}]
        assert (await (await world.user('system:node:n', 'system:nodes')).post(f'{CORE}/pods', mirror)).status == 201
        assert (await api.patch(f'{CORE}/pods/static', {'metadata': {'labels': {'a': 'b'}}})).status == 200


async def test_plugins_can_deny_external_ips_and_force_image_pulls(serve: Any, api: Any) -> None:
    service = {'metadata': {'name': 's'}, 'spec': {'ports': [{'port': 80}], 'externalIPs': ['192.0.2.1']}}
    assert (await api.post(f'{CORE}/services', service)).status == 201
    cached = pod('p', 'app:1')
    assert (await api.post(f'{CORE}/pods', cached)).json['spec']['containers'][0]['imagePullPolicy'] == 'IfNotPresent'
    async with serve(enable_admission_plugins=('DenyServiceExternalIPs', 'AlwaysPullImages')) as world:
        api = await world.user('admin', 'system:masters')
        assert 'external IPs is denied' in (await api.post(f'{CORE}/services', service)).json['message']
        assert (await api.post(f'{CORE}/services', {**service, 'spec': {'ports': [{'port': 80}]}})).status == 201
        assert (await api.patch(f'{CORE}/services/s', service)).status == 403
        assert (await api.post(f'{CORE}/pods', cached)).json['spec']['containers'][0]['imagePullPolicy'] == 'Always'
        debug = {'spec': {'ephemeralContainers': [{'name': 'd', 'image': 'app:1'}]}}
        debugged = await api.patch(f'{CORE}/pods/p/ephemeralcontainers', debug)
        assert debugged.json['spec']['ephemeralContainers'][0]['imagePullPolicy'] == 'Always'


async def test_streams_need_the_verb_create_also_over_websocket(world: Any, api: Any) -> None:
    rbac = '/apis/rbac.authorization.k8s.io/v1'
    for verb in ('get', 'create'):
        named = {'metadata': {'name': verb}}
        await api.post(
            f'{rbac}/clusterroles',
            {**named, 'rules': [{'verbs': ['get', verb], 'apiGroups': [''], 'resources': ['*']}]},
        )
        binding = {'roleRef': {'kind': 'ClusterRole', 'name': verb}, 'subjects': [{'kind': 'User', 'name': verb}]}
        assert (await api.post(f'{rbac}/clusterrolebindings', named | binding)).status == 201
    await api.get(f'{rbac}/clusterrolebindings')
    reader = await world.user('get')
    creator = await world.user('create')
    websocket = {'Connection': 'Upgrade', 'Upgrade': 'websocket'}
    paths = [f'{CORE}/pods/p/{stream}' for stream in ('exec', 'attach', 'portforward')]
    for path in (*paths, '/api/v1/nodes/n/proxy/exec/default/p/c'):
        refused = await reader.get(path, headers=websocket)
        assert refused.status == 403, refused.text
        assert 'cannot create resource' in refused.text
        assert (await creator.get(path, headers=websocket)).status == 404
    assert (await reader.get('/api/v1/nodes/n/proxy/metrics')).status == 404
