"""Admission reads a namespace or an account that the watch cache has not seen yet, and does not take it for empty."""

from tests.support.kapi.admission.webhooks import CORE, GROUP, RULE, binding, configuration, hook, install
from tests.support.kapi.storage.lagging import Lagging

__all__ = ['hook']
PODS = RULE | {'operations': ['UPDATE', 'DELETE', 'CONNECT'], 'resources': ['pods/*']}
POD = {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
REQUESTS = {
    'update': lambda api, url: api.patch(url, {'metadata': {'labels': {'a': 'b'}}}),
    'delete': lambda api, url: api.delete(url),
    'connect': lambda api, url: api.get(f'{url}/exec'),
}


def judged_by(judge):
    return {'namespaceSelector': {'matchLabels': {'judge': judge}}}


async def new_pod(api, namespace, labels):
    """Create a namespace with a pod, and return the pod's URL."""
    await api.post('/api/v1/namespaces', {'metadata': {'name': namespace, 'labels': labels}})
    created = await api.post(f'/api/v1/namespaces/{namespace}/pods', POD)
    assert created.status == 201, created.text
    return f'/api/v1/namespaces/{namespace}/pods/p'


async def test_the_labels_of_a_new_namespace_hold_at_a_server_that_lags(serve, world, api, authority, hook):
    hook.answer = lambda _: {'allowed': False}
    for kind in ('mutating', 'validating'):
        await install(api, kind, configuration(authority, hook.port, rules=[PODS], **judged_by(kind)))
    match = {'resourceRules': [PODS], **judged_by('policy')}
    policy = {'metadata': {'name': 'p'}, 'spec': {'matchConstraints': match, 'validations': [{'expression': 'false'}]}}
    await api.post(f'{GROUP}/validatingadmissionpolicies', policy)
    await api.post(f'{GROUP}/validatingadmissionpolicybindings', binding('Deny'))

    async with serve(Lagging(world.server.storage)) as lagging:
        behind = await lagging.user('admin', 'system:masters')
        passed = []
        for judge in ('mutating', 'validating', 'policy'):
            for operation, send in REQUESTS.items():
                url = await new_pod(api, f'{judge}-{operation}', {'judge': judge})
                if 'denied' not in (await send(behind, url)).text:
                    passed.append((judge, operation))
        assert passed == []


async def test_pod_security_holds_in_a_new_namespace_at_a_server_that_lags(serve, world, api):
    async with serve(Lagging(world.server.storage)) as lagging:
        behind = await lagging.user('admin', 'system:masters')
        url = await new_pod(api, 'shop', {})
        labels = {'pod-security.kubernetes.io/enforce': 'restricted'}
        await api.patch('/api/v1/namespaces/shop', {'metadata': {'labels': labels}})
        response = await behind.patch(
            url, {'spec': {'containers': [{'name': 'c', 'image': 'j'}]}}, 'strategic-merge-patch'
        )
        assert 'violates PodSecurity' in response.text


async def test_a_new_default_account_limits_the_secrets_of_an_ephemeral_container_at_a_server_that_lags(
    serve, world, api
):
    async with serve(Lagging(world.server.storage)) as lagging:
        behind = await lagging.user('admin', 'system:masters')
        limited = {'name': 'default', 'annotations': {'kubernetes.io/enforce-mountable-secrets': 'true'}}
        await api.post(f'{CORE}/serviceaccounts', {'metadata': limited})
        await api.post(f'{CORE}/pods', POD)
        debugger = {'name': 'd', 'image': 'i', 'envFrom': [{'secretRef': {'name': 'keys'}}]}
        patch = {'spec': {'ephemeralContainers': [debugger]}}
        assert (
            'does not reference that secret' in (await behind.patch(f'{CORE}/pods/p/ephemeralcontainers', patch)).text
        )
