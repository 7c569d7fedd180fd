"""A right reaches nothing outside of its scope, however the path is written."""

from tests.support.kapi.crd.fixtures import custom, definition
from tests.support.kapi.rights import grant, rule, user_with

__all__ = ['custom']
SUBRESOURCES = {'status': {}, 'scale': {'specReplicasPath': '.spec.size', 'statusReplicasPath': '.status.size'}}
METHODS = ('GET', 'POST', 'PUT', 'PATCH', 'DELETE')


async def cluster_scoped(api):
    """The prefix, plural and subresource of each cluster-scoped route in the discovery."""
    groups = (await api.get('/apis')).json['groups']
    for prefix in ('/api/v1', *(f'/apis/{each["groupVersion"]}' for group in groups for each in group['versions'])):
        for resource in (await api.get(prefix)).json['resources']:
            if not resource['namespaced']:
                plural, _, subresource = resource['name'].partition('/')
                yield prefix, plural, subresource


async def test_no_cluster_scoped_resource_is_served_below_a_namespace(world, api, custom):
    # The second kind is named as the one whose objects have a namespace of their own name.
    for plural, kind in (('crontabs', 'CronTab'), ('namespaces', 'Room')):
        crd = definition(subresources=SUBRESOURCES)
        crd['metadata']['name'] = f'{plural}.stable.example.com'
        crd['spec'] |= {'scope': 'Cluster', 'names': {'plural': plural, 'kind': kind}}
        await custom.declare(crd)
    await grant(api, 'all', [rule('*', '*')], 'default')
    eve = await world.user('eve')
    paths = []
    async for prefix, plural, subresource in cluster_scoped(api):
        collection = f'{prefix}/namespaces/default/{plural}'
        paths += (
            [f'{collection}/kube-system/{subresource}'] if subresource else [collection, f'{collection}/kube-system']
        )
    assert '/apis/stable.example.com/v1/namespaces/default/namespaces/kube-system/scale' in paths
    for path in paths:
        for method in METHODS:
            response = await eve.call(method, path)
            assert response.status == 404, (method, path)
            assert 'kube-system' not in response.text, 'it is the route that must be missing, not the object'


async def test_all_rights_in_a_namespace_reach_its_own_namespace_object(world, api):
    await grant(api, 'all', [rule('*', '*')], 'default')
    eve = await world.user('eve')
    for suffix in ('', '/status'):
        assert (await eve.get(f'/api/v1/namespaces/default{suffix}')).status == 200
        assert (await eve.get(f'/api/v1/namespaces/kube-system{suffix}')).status == 403


async def test_the_right_to_all_below_a_path_does_not_open_that_path(world):
    paths = ('/metrics', '/flagz', '/debug/store')
    eve = await user_with(world, [{'verbs': ['get'], 'nonResourceURLs': [f'{path}/*' for path in paths]}])
    assert (await eve.get('/metrics/slis')).status == 200
    for path in paths:
        assert [(await eve.get(path + end)).status for end in ('', '/', '//')] == [403, 404, 404], path
