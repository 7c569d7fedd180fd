"""An update or a patch that would create its object also needs the right to create it."""

from kcore.meta.gvk import SERVICES
from tests.support.kapi.kinds.valid import STORED, VALID, valid_name
from tests.support.kapi.rights import grant, rule, user_with

NAME = 'oak'
CREATED_BY_PUT = {
    *('endpoints', 'events', 'leases', 'limitranges', 'runtimeclasses', 'services'),
    *('roles', 'rolebindings', 'clusterroles', 'clusterrolebindings'),
}
"""The resources whose strategy has AllowCreateOnUpdate in Kubernetes."""
EDITOR = [rule(verb, '*') for verb in ('update', 'patch', 'bind', 'escalate')]


async def write(user, verb, resource, subresource):
    """The response to a dry run of `put` or `apply`."""
    name = valid_name(resource.plural, NAME)
    url = resource.path('default', name) + subresource
    obj = VALID[resource.plural] | {
        'apiVersion': resource.api_version,
        'kind': resource.kind,
        'metadata': {'name': name},
    }
    params = {'dryRun': 'All', 'fieldManager': 'test'}
    if verb == 'put':
        return await user.put(url, obj, params=params)
    return await user.patch(url, obj, 'apply-patch', params=params)


async def test_no_put_or_apply_of_any_kind_creates_for_a_user_who_may_only_edit(world):
    eve = await user_with(world, EDITOR)
    refused = set()
    for resource in (STORED[plural].resource for plural in VALID):
        for verb in ('put', 'apply'):
            for subresource in ('', '/status'):
                response = await write(eve, verb, resource, subresource)
                assert response.status in {403, 404}, response.text
                if f'cannot create resource "{resource.plural}"' in response.json['message']:
                    refused.add((verb, resource.plural + subresource))
    assert {name for verb, name in refused if verb == 'put'} == {*CREATED_BY_PUT, 'services/status'}
    applied = {name for verb, name in refused if verb == 'apply'}
    assert applied == {*VALID, 'services/status', 'validatingadmissionpolicies/status'}


async def test_the_right_to_create_must_cover_the_resource_itself_its_name_and_its_namespace(world, api):
    eve = await user_with(world, EDITOR)
    for right, namespace, status in (
        (rule('create', 'services', NAME, group=''), 'default', 201),
        (rule('create', 'services', NAME, group=''), 'kube-public', 403),
        (rule('create', 'services', 'other', group=''), 'default', 403),
        (rule('create', 'services', NAME, group='example.com'), 'default', 403),
        (rule('create', 'services/status', NAME, group=''), 'default', 403),
    ):
        binding = await grant(api, 'creator', [right], namespace)
        for verb in ('put', 'apply'):
            for subresource in ('', '/status'):
                response = await write(eve, verb, SERVICES, subresource)
                assert response.status == status, (right, namespace, verb, subresource, response.text)
        await api.delete(binding)
