"""Gives the user `eve` exactly the rights that a test names."""

RBAC = '/apis/rbac.authorization.k8s.io/v1'


def rule(verb, resource, *names, group='*'):
    return {'verbs': [verb], 'apiGroups': [group], 'resources': [resource], 'resourceNames': names}


async def grant(api, name, rules, namespace=''):
    """Bind eve to the ClusterRole `name` with these rules, in a namespace or everywhere. Returns the binding's URL."""
    metadata = {'name': name}
    bindings = f'{RBAC}/namespaces/{namespace}/rolebindings' if namespace else f'{RBAC}/clusterrolebindings'
    binding = {'roleRef': {'kind': 'ClusterRole', 'name': name}, 'subjects': [{'kind': 'User', 'name': 'eve'}]}
    assert (await api.put(f'{RBAC}/clusterroles/{name}', {'metadata': metadata, 'rules': rules})).status in {200, 201}
    assert (await api.post(bindings, {'metadata': metadata, **binding})).status == 201
    await api.get(f'{bindings}/{name}')  # a read waits for the cache
    return f'{bindings}/{name}'


async def user_with(world, rules):
    """A client of eve, who has these rules everywhere."""
    await grant(await world.user('admin', 'system:masters'), 'eve', rules)
    return await world.user('eve')
