"""The permissions that joining machines need, as RBAC objects. Pure."""

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

RBAC_GROUP = 'rbac.authorization.k8s.io'
Grant = list[tuple[Resource, Obj]]


def role_with_binding(
    name: str, subject: str, resource: str, only: str = '', verbs: tuple[str, ...] = ('get',)
) -> Grant:
    """A role and its binding. subject: `User/NAME` or `Group/NAME`. only: `NAMESPACE/NAME` of one object."""
    namespace, _, one = only.partition('/')
    role = 'Role' if only else 'ClusterRole'
    (kind, who) = subject.split('/')
    rule = {'apiGroups': [''], 'resources': [resource], 'resourceNames': [one] if one else [], 'verbs': list(verbs)}
    binding = {
        'roleRef': {'apiGroup': RBAC_GROUP, 'kind': role, 'name': name},
        'subjects': [{'apiGroup': RBAC_GROUP, 'kind': kind, 'name': who}],
    }
    meta = {'name': name} | ({'namespace': namespace} if only else {})
    bodies: dict[str, Obj] = {role: {'rules': [rule]}, f'{role}Binding': binding}
    return [
        (
            Resource(RBAC_GROUP, 'v1', f'{kind.lower()}s', kind, namespaced=bool(only)),
            {'kind': kind, 'metadata': meta, **body},
        )
        for kind, body in bodies.items()
    ]


_INFO = 'configmaps', 'kube-public/cluster-info'
PUBLIC_INFO = role_with_binding('kubeadm:bootstrap-signer-clusterinfo', 'User/system:anonymous', *_INFO)
ROSTER_READERS = [
    *PUBLIC_INFO,
    *role_with_binding('kubeling:watch-cluster-info', 'Group/system:nodes', *_INFO, ('get', 'list', 'watch')),
    *role_with_binding('kubeadm:get-nodes', 'Group/system:bootstrappers', 'nodes'),  # to see whether a name is taken
]
