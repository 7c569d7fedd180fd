"""What the cluster's own components may do, as data: an allow-list that needs no objects in the store.

Node agents have an authorizer of their own, `node.py`. Source of the
lists: upstream's bootstrap policy (plugin/pkg/auth/authorizer/rbac/bootstrappolicy), cut to what ours need.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from kapi.authn.user import MASTERS_GROUP, User
from kapi.authz.union import ALLOW, NO_OPINION, AccessRequest, Decision
from kcore.contracts import catchup, ingress, simulation
from kcore.contracts.users import NODE_USER, NODES_GROUP

READ = frozenset({'get', 'list', 'watch'})
WRITE = frozenset({'create', 'update', 'patch', 'delete'})
ALL = frozenset({'*'})


@dataclass(frozen=True, slots=True)
class Allow:
    verbs: frozenset[str]
    group: str
    resources: frozenset[str]
    """The allowed resources. A subresource is written `pods/status`, and `*` matches any."""


def _allow(verbs: frozenset[str], group: str, *resources: str) -> Allow:
    return Allow(verbs, group, frozenset(resources))


USERS: Mapping[str, tuple[Allow, ...]] = {
    'system:kube-controller-manager': (_allow(ALL, '*', '*'),),
    'system:kube-scheduler': (
        _allow(READ, '*', '*'),
        _allow(frozenset({'create'}), '', 'pods/binding', 'bindings'),
        _allow(frozenset({'patch', 'update'}), '', 'pods/status'),
        _allow(frozenset({'delete'}), '', 'pods'),
        _allow(frozenset({'patch', 'update'}), '', 'persistentvolumes', 'persistentvolumeclaims'),
        _allow(WRITE, 'resource.k8s.io', 'resourceclaims'),
        _allow(frozenset({'patch', 'update'}), 'resource.k8s.io', 'resourceclaims/status', 'resourceclaims/binding'),
        _allow(WRITE, '', 'events'),
        _allow(WRITE, 'events.k8s.io', 'events'),
        _allow(WRITE, 'coordination.k8s.io', 'leases'),
    ),
}
ROLES: Mapping[str, tuple[str, ...]] = {
    'system:kube-controller-manager': (catchup.CONTROLLERS, catchup.MANAGER, catchup.SCHEDULER),
    'system:kube-scheduler': (catchup.SCHEDULER,),
    ingress.USER: (catchup.INGRESS,),
    simulation.SIMULATOR_USER: (catchup.SIMULATOR,),
}
"""The components whose progress each user may report."""
PROBED_PATHS = frozenset({'/version', '/livez', '/readyz'})
"""The paths by which a component learns the cluster's release, and chooses an API server."""


def _covers(rule: Allow, a: AccessRequest) -> bool:
    return rule.group in {'*', a.group} and ('*' in rule.resources or a.full_resource in rule.resources)


def _is_node(user: User) -> bool:
    return NODES_GROUP in user.groups and user.name.startswith(NODE_USER)


def may_speak_for(user: User, component: str) -> bool:
    """Whether a user may report the progress of a component. A node may do so only for itself."""
    if _is_node(user):
        return component == catchup.component(catchup.NODE_COMPONENT, user.name.removeprefix(NODE_USER))
    return MASTERS_GROUP in user.groups or component.partition('/')[0] in ROLES.get(user.name, ())


class Components:
    """Authorizes the cluster's components by the allow-list."""

    async def decide(self, a: AccessRequest) -> Decision:
        if a.path:
            if a.path == catchup.ANSWER_PATH and (a.user.name in ROLES or _is_node(a.user)):
                return ALLOW
            return ALLOW if a.user.name == 'system:kube-controller-manager' else NO_OPINION
        return _decision(USERS.get(a.user.name, ()), a)


class ComponentProbes:
    """Lets the components read PROBED_PATHS, also where an administrator has removed the default bindings.

    RBAC is asked first, so that its reason is reported.
    """

    async def decide(self, a: AccessRequest) -> Decision:
        is_probe = a.verb == 'get' and a.path in PROBED_PATHS
        return ALLOW if is_probe and (a.user.name in ROLES or _is_node(a.user)) else NO_OPINION


def _decision(rules: Iterable[Allow], a: AccessRequest) -> Decision:
    for rule in rules:
        if (a.verb in rule.verbs or '*' in rule.verbs) and _covers(rule, a):
            return ALLOW
    return NO_OPINION
