"""The Node authorizer: a node may read only what its own pods need, and write what describes itself.

Some resources have a function here, which often asks `graph.py`. For the others, the default rules of the role
`system:node` apply. The NodeRestriction plugin further limits writes. This authorizer never denies, so a role can
grant a node more. Source: plugin/pkg/auth/authorizer/node/node_authorizer.go.
"""

from collections.abc import Awaitable, Callable
from functools import cached_property
from itertools import product

from kapi.authn.user import User
from kapi.authz import policy
from kapi.authz.graph import NodeGraph
from kapi.authz.rules import RuleList, rule_of
from kapi.authz.selectors import Requirement, field_requirements
from kapi.authz.union import ALLOW, NO_OPINION, AccessRequest, Decision
from kapi.storage.cache import Cache
from kcore.contracts import clusterdns, revocation
from kcore.contracts.localvolumes import LOCALVOLUMES
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.features.gates import Gates
from kcore.meta.objects import spec_of

LEASE_NAMESPACE = 'kube-node-lease'
READ = frozenset({'get', 'list', 'watch'})
LIST = frozenset({'list', 'watch'})
CHANGE = frozenset({'update', 'patch'})
SINGLE = frozenset({'get', 'create', 'delete', *CHANGE})
"""The verbs that concern one object."""
POD_WRITES = {'': frozenset({'create', 'delete'}), 'status': CHANGE, 'eviction': frozenset({'create'})}
AGENT_READS = {
    ('', 'nodes'): READ,  # routes to the pods of other nodes; whether a calling node is still a member
    ('', 'namespaces'): READ,  # the name server, the selectors of NetworkPolicies, the level of Pod Security
    ('discovery.k8s.io', 'endpointslices'): LIST,  # the Service proxy and the name server
    ('networking.k8s.io', 'networkpolicies'): LIST,
}
"""What our agent may read beyond a kubelet, since it is also kube-proxy, CoreDNS and the network plugin."""
AGENT_CONFIGMAPS = (('kube-public', 'cluster-info'), ('kube-system', revocation.CONFIGMAP))
"""It follows the cluster's authority, which may be closed to anonymous requests, and the list of removed machines."""
AS_AGENT = Decision('allow')
"""Allows what Kubernetes refuses a kubelet. Callers tell it from ALLOW by its identity."""


def node_of(groups: tuple[str, ...], user: str) -> str | None:
    """The name of the node that this user is, which may be empty; None for other users."""
    return user.removeprefix(NODE_USER) if NODES_GROUP in groups and user.startswith(NODE_USER) else None


class NodeAuthorizer:
    def __init__(self, cache: Cache, gates: Gates) -> None:
        self._cache = cache
        self._gates = gates
        self.graph = NodeGraph(cache)
        self._special: dict[tuple[str, str], Callable[[AccessRequest, str], Awaitable[Decision]]] = {
            ('', 'pods'): self._pod,
            ('', 'secrets'): self._read,
            ('', 'configmaps'): self._configmap,
            ('', 'persistentvolumeclaims'): self._claim,
            ('', 'persistentvolumes'): self._volume,
            ('', 'serviceaccounts'): self._account,
            ('coordination.k8s.io', 'leases'): _lease,
            ('storage.k8s.io', 'csinodes'): _csi_node,
            ('storage.k8s.io', 'volumeattachments'): self._attachment,
            ('resource.k8s.io', 'resourceclaims'): self._get,
            ('resource.k8s.io', 'resourceslices'): self._slice,
            (LOCALVOLUMES.group, LOCALVOLUMES.plural): self._local_volume,
        }
        if gates.is_enabled('PodCertificateRequest'):
            self._special['certificates.k8s.io', 'podcertificaterequests'] = self._certificate_request

    @cached_property
    def _granted(self) -> frozenset[tuple[str, str, str]]:
        """The verb, group and resource of each permission that needs no look at the object."""
        rules = map(rule_of, policy.default_rules('system:node', self._gates))
        return frozenset(triple for rule in rules for triple in product(rule.verbs, rule.groups, rule.resources))

    async def decide(self, a: AccessRequest) -> Decision:
        node = node_of(a.user.groups, a.user.name)
        if node is None:
            return NO_OPINION
        if not node:
            return _no(f'unknown node for user "{a.user.name}"')
        special = self._special.get((a.group, a.resource))
        if special is not None:
            return await special(a, node)
        if a.verb in AGENT_READS.get((a.group, a.full_resource), ()):
            return ALLOW if (a.resource, a.name) == ('nodes', node) else AS_AGENT
        return ALLOW if (a.verb, a.group, a.full_resource) in self._granted else NO_OPINION

    def list_rules(self, user: User, namespace: str) -> RuleList:
        return RuleList() if node_of(user.groups, user.name) is None else RuleList.unsupported('node')

    async def _pod(self, a: AccessRequest, node: str) -> Decision:
        if a.subresource or a.verb not in READ:
            return ALLOW if a.verb in POD_WRITES.get(a.subresource, ()) else NO_OPINION
        if a.verb in LIST and _selects(a, node):
            return ALLOW
        if a.verb in LIST and not a.name:
            return _no('can only list/watch pods with spec.nodeName field selector')
        return await self._related(a, node)

    async def _configmap(self, a: AccessRequest, node: str) -> Decision:
        # Unlike a kubelet, each of our agents is a name server.
        configures_dns = a.namespace == clusterdns.NAMESPACE and a.name in clusterdns.DNS_CONFIGMAPS
        is_needed = configures_dns or (a.namespace, a.name) in AGENT_CONFIGMAPS
        if not (is_needed and a.verb in READ and not a.subresource):
            return await self._read(a, node)
        return ALLOW if await self.graph.leads(node, a.resource, a.namespace, a.name) else AS_AGENT

    async def _read(self, a: AccessRequest, node: str) -> Decision:
        if a.verb not in READ:
            return _no('can only read resources of this type')
        if a.subresource:
            return _no('cannot read subresource')
        if not a.namespace:
            return _no('can only read namespaced object of this type')
        return await self._related(a, node)

    async def _get(self, a: AccessRequest, node: str) -> Decision:
        return _unless_get(a) or await self._related(a, node)

    async def _volume(self, a: AccessRequest, node: str) -> Decision:
        """Unlike a kubelet, our agent notes where a volume's data lie. NodeRestriction allows no other change."""
        if a.verb == 'patch' and not a.subresource and await self._related(a, node) is ALLOW:
            return AS_AGENT
        return await self._get(a, node)

    async def _attachment(self, a: AccessRequest, node: str) -> Decision:
        return _unless_get(a) or await self._assigned(a, node)

    async def _claim(self, a: AccessRequest, node: str) -> Decision:
        if a.subresource != 'status':
            return await self._get(a, node)
        return await self._related(a, node) if a.verb in CHANGE else _no('can only get/update/patch this type')

    async def _account(self, a: AccessRequest, node: str) -> Decision:
        if a.verb == 'get' and not a.subresource:
            may_get = ('get', '', 'serviceaccounts') in self._granted
            return await self._read(a, node) if may_get else _no('not allowed to get service accounts')
        if a.verb != 'create' or not a.name:
            return _no('can only create tokens for individual service accounts')
        if a.subresource != 'token':
            return _no('can only create token subresource of serviceaccount')
        return await self._related(a, node)

    async def _slice(self, a: AccessRequest, node: str) -> Decision:
        if a.subresource:
            return _no('cannot authorize ResourceSlice subresources')
        if a.verb in SINGLE:
            return ALLOW if a.verb == 'create' else await self._assigned(a, node)
        if a.verb in LIST or a.verb == 'deletecollection':
            why = 'can only list/watch/deletecollection resourceslices with nodeName field selector'
            return ALLOW if _selects(a, node) else _no(why)
        verbs = 'get, watch, list, create, update, patch, delete, deletecollection'
        return _no(f'only the following verbs are allowed for a ResourceSlice: {verbs}')

    async def _certificate_request(self, a: AccessRequest, node: str) -> Decision:
        if a.subresource:
            return _no('nodes may not access the status subresource of PodCertificateRequests')
        if a.verb == 'get':
            return await self._assigned(a, node)
        if a.verb in LIST:
            return ALLOW if _selects(a, node) else _no(f'can only list/watch {a.resource} with nodeName field selector')
        return ALLOW if a.verb == 'create' else _no(f'nodes may not {a.verb} {a.resource}')

    async def _local_volume(self, a: AccessRequest, node: str) -> Decision:
        """Allow an agent to read the LocalVolumes whose directories it keeps, and to write their status."""
        if (a.verb, a.subresource) in {('get', ''), ('patch', 'status')}:
            return await self._assigned(a, node)
        return ALLOW if a.verb in LIST and _selects(a, node) else _no(f'can only access LocalVolumes of node "{node}"')

    async def _assigned(self, a: AccessRequest, node: str) -> Decision:
        """Allow the request if its object's `spec.nodeName` is the node."""
        await self._cache.fresh()
        key = '/'.join(filter(None, (a.group, a.resource, a.namespace, a.name)))
        entry = self._cache.peek(f'/registry/{key}') if a.name else None
        return ALLOW if entry is not None and spec_of(entry.obj).get('nodeName') == node else _unrelated(a, node)

    async def _related(self, a: AccessRequest, node: str) -> Decision:
        """Allow the request if a pod of the node needs its object."""
        if not a.name:
            return _unrelated(a, node)
        if await self.graph.leads(node, a.resource, a.namespace, a.name):
            return ALLOW
        await self._cache.fresh()  # the pod may have been bound a moment ago, through another API server
        return ALLOW if await self.graph.leads(node, a.resource, a.namespace, a.name) else _unrelated(a, node)


async def _lease(a: AccessRequest, node: str) -> Decision:
    if a.verb not in SINGLE:
        return _no('can only get, create, update, patch, or delete a node lease')
    if a.namespace != LEASE_NAMESPACE:
        return _no(f'can only access leases in the "{LEASE_NAMESPACE}" system namespace')
    return _named_after(a, node, 'node lease')


async def _csi_node(a: AccessRequest, node: str) -> Decision:
    if a.verb not in SINGLE:
        return _no('can only get, create, update, patch, or delete a CSINode')
    if a.subresource:
        return _no('cannot authorize CSINode subresources')
    return _named_after(a, node, 'CSINode')


def _named_after(a: AccessRequest, node: str, what: str) -> Decision:
    """Allow the object with the node's name. The URL of a create has no name, so NodeRestriction checks its body."""
    is_own = a.verb == 'create' or a.name == node
    return ALLOW if is_own else _no(f'can only access {what} with the same name as the requesting node')


def _unless_get(a: AccessRequest) -> Decision | None:
    """The refusal of any request but a plain get."""
    if a.verb != 'get':
        return _no('can only get individual resources of this type')
    return _no('cannot get subresource') if a.subresource else None


def _selects(a: AccessRequest, node: str) -> bool:
    return Requirement('spec.nodeName', 'In', (node,)) in field_requirements(a.field_selector)


def _unrelated(a: AccessRequest, node: str) -> Decision:
    return _no(f"no relationship found between node '{node}' and this object" if a.name else 'No Object name found')


def _no(why: str) -> Decision:
    """A "no opinion" with a reason. Another authorizer may still allow the request."""
    return Decision('no opinion', why)
