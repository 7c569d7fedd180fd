"""The Node authorizer: an agent may read only those Secrets, ConfigMaps and volumes that its own pods refer to.

Secrets, ConfigMaps, claims and volumes are open to a node only while a pod bound to it refers to them; a graph of these
references is kept up to date from the watch cache's history, so a decision is a look-up. Pods may be listed only by
`spec.nodeName` of the node itself. What nodes may do beside that is a table. Writing is further limited by the
NodeRestriction plugin. Source: plugin/pkg/auth/authorizer/node/{node_authorizer,graph}.go.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator

from kapi.authz.masters import ALLOW
from kapi.authz.union import NO_OPINION, AccessRequest, Decision
from kapi.storage.cache import Cache
from kcore.contracts import clusterdns
from kcore.contracts.localvolumes import LOCALVOLUMES
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.podrefs import named_in
from kcore.meta.selectors import SelectorError, parse_field_selector

Ref = tuple[str, str, str, str]
"""A reference from a node's pod to an object, as (node, resource, namespace, name)."""
PODS = '/registry/pods/'
LEASE_NAMESPACE = 'kube-node-lease'
READ = frozenset({'get', 'list', 'watch'})
WRITE = frozenset({'create', 'update', 'patch', 'delete'})
_CHANGE = frozenset({'create', 'update', 'patch'})
RULES: dict[tuple[str, str], frozenset[str]] = {
    ('', 'services'): READ,
    ('', 'endpoints'): READ,
    ('', 'namespaces'): READ,
    ('', 'nodes'): READ | WRITE,
    ('', 'nodes/status'): frozenset({'update', 'patch'}),
    ('', 'pods'): frozenset({'create', 'delete'}),
    ('', 'pods/status'): frozenset({'update', 'patch'}),
    ('', 'pods/eviction'): frozenset({'create'}),
    ('', 'events'): _CHANGE,
    ('events.k8s.io', 'events'): _CHANGE,
    ('discovery.k8s.io', 'endpointslices'): READ,
    ('networking.k8s.io', 'networkpolicies'): READ,
    ('node.k8s.io', 'runtimeclasses'): READ,
    ('storage.k8s.io', 'storageclasses'): READ,
    ('storage.k8s.io', 'csidrivers'): READ,
    ('certificates.k8s.io', 'certificatesigningrequests'): READ | {'create'},
    ('certificates.k8s.io', 'clustertrustbundles'): READ,
    ('authentication.k8s.io', 'tokenreviews'): frozenset({'create'}),
    ('authorization.k8s.io', 'subjectaccessreviews'): frozenset({'create'}),
}
"""The verbs that every node has, by group and resource. The NodeRestriction plugin limits what it writes."""
OWN: dict[tuple[str, str], frozenset[str]] = {
    ('certificates.k8s.io', 'podcertificaterequests'): READ | {'create'},
    ('resource.k8s.io', 'resourceslices'): READ | WRITE | {'deletecollection'},
}
"""The verbs that a node has on the objects whose `spec.nodeName` is its name. NodeRestriction checks a create."""
CSI_SECRETS = ('nodeStageSecretRef', 'nodePublishSecretRef', 'nodeExpandSecretRef')
GRAPH = frozenset({'secrets', 'configmaps', 'persistentvolumeclaims', 'persistentvolumes', 'serviceaccounts'})


def node_of(groups: tuple[str, ...], user: str) -> str:
    """The node whose agent this is, empty for other users."""
    return user.removeprefix(NODE_USER) if NODES_GROUP in groups and user.startswith(NODE_USER) else ''


class NodeGraph:
    """An index of the objects that each node's pods refer to, kept current from the watch cache."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._seen = -1
        self._pods: dict[str, tuple[Ref, ...]] = {}
        self._refs: Counter[Ref] = Counter()
        self._claims: dict[str, set[tuple[str, str]]] = {}

    def refers(self, ref: Ref) -> bool:
        self._catch_up()
        return self._refs[ref] > 0

    def claims(self, node: str) -> Collection[tuple[str, str]]:
        """The namespaces and names of the claims that a node's pods refer to."""
        self._catch_up()
        return self._claims.get(node, ())

    def _catch_up(self) -> None:
        pods = self._cache.resource(PODS)
        if self._seen < pods.history.floor:
            self._pods.clear()
            self._refs.clear()
            self._claims.clear()
            for entry in pods.select(PODS):
                self._put(entry.key, entry.glance())
        elif self._seen < self._cache.revision:
            for event in pods.history.since(self._seen, PODS):
                self._put(event.entry.key, None if event.type == 'DELETED' else event.entry.glance())
        self._seen = max(self._cache.revision, pods.history.floor)

    def _put(self, key: str, pod: Obj | None) -> None:
        new = tuple(references(pod)) if pod is not None else ()
        old = self._pods.get(key, ())
        if new == old:
            return
        self._refs.subtract(old)
        self._refs.update(new)
        for ref in old:
            if not self._refs[ref]:
                del self._refs[ref]
        for node, resource, namespace, name in (*old, *new):
            if resource == 'persistentvolumeclaims':
                claims = self._claims.setdefault(node, set())
                (claims.add if self._refs[node, resource, namespace, name] else claims.discard)((namespace, name))
                if not claims:
                    del self._claims[node]
        if new:
            self._pods[key] = new
        else:
            self._pods.pop(key, None)


def references(pod: Obj) -> Iterator[Ref]:
    """The objects that a bound pod refers to. A mirror pod counts as having none, because its node has written it."""
    spec = spec_of(pod)
    meta = pod['metadata']
    node = spec.get('nodeName')
    namespace = meta.get('namespace', '')
    if not node or 'kubernetes.io/config.mirror' in (meta.get('annotations') or {}):
        return
    for resource, name in named_in(spec, meta['name']):
        yield node, resource, namespace, name
    yield node, 'pods', namespace, meta['name']
    if 'resourceClaims' in spec or 'extendedResourceClaimStatus' in status_of(pod):
        status = status_of(pod)
        claims = [*(spec.get('resourceClaims') or ()), *(status.get('resourceClaimStatuses') or ())]
        for claim in (*claims, status.get('extendedResourceClaimStatus') or {}):
            name = claim.get('resourceClaimName')
            if name:
                yield node, 'resourceclaims', namespace, name
    account = spec.get('serviceAccountName')
    if account:
        yield node, 'serviceaccounts', namespace, account


class NodeAuthorizer:
    name = 'node'

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._graph = NodeGraph(cache)

    async def decide(self, a: AccessRequest) -> Decision:
        """Allow a node what its pods need, the objects that describe the node, and the verbs of RULES."""
        node = node_of(a.user.groups, a.user.name)
        if not node or a.path:
            return NO_OPINION
        resource = a.group, a.resource
        if _reads_dns_settings(a):
            return ALLOW
        if _needs_a_pod(a):
            return await self._related(a, node)
        if a.verb in OWN.get((a.group, a.full_resource), ()):
            return await self._own(a, node)
        if resource == ('coordination.k8s.io', 'leases'):  # its heartbeat; upstream's authorizeLease
            is_own = a.namespace == LEASE_NAMESPACE and _is_named_after(a, node)
            return ALLOW if is_own else _no(f'can only access node lease "{node}"')
        if resource == ('storage.k8s.io', 'csinodes'):  # the list of its CSI drivers; upstream's authorizeCSINode
            return ALLOW if _is_named_after(a, node) else _no(f'can only access CSINode "{node}"')
        if resource == (LOCALVOLUMES.group, LOCALVOLUMES.plural):  # our own kind, for the directories that it keeps
            return ALLOW if await self._serves(a, node) else _no(f'can only access LocalVolumes of node "{node}"')
        if (a.group, a.full_resource, a.verb) == ('storage.k8s.io', 'volumeattachments', 'get'):
            # It waits for a volume's attachment before it mounts the volume.
            is_own = await self._is_assigned(a, node)
            return ALLOW if is_own else _no(f'can only get VolumeAttachments of node "{node}"')
        verbs = RULES.get((a.group, a.full_resource), frozenset())
        return ALLOW if a.verb in verbs else NO_OPINION

    async def _own(self, a: AccessRequest, node: str) -> Decision:
        """Allow a node the objects whose `spec.nodeName` it is. A request for many must select by that field."""
        if a.verb in {'list', 'watch', 'deletecollection'}:
            is_scoped = _chosen_node(a.field_selector) == node
            return ALLOW if is_scoped else _no(f'can only {a.verb} {a.resource} with nodeName field selector')
        return ALLOW if a.verb == 'create' or await self._is_assigned(a, node) else _unrelated(node)

    async def _serves(self, a: AccessRequest, node: str) -> bool:
        """Whether the request is a node's read of a LocalVolume assigned to it, or a write of that one's status."""
        if a.verb in {'list', 'watch'}:
            return _chosen_node(a.field_selector) == node
        return (a.verb, a.subresource) in {('get', ''), ('patch', 'status')} and await self._is_assigned(a, node)

    async def _is_assigned(self, a: AccessRequest, node: str) -> bool:
        await self._cache.fresh()
        key = '/'.join(filter(None, (a.group, a.resource, a.namespace, a.name)))
        entry = self._cache.peek(f'/registry/{key}')
        return entry is not None and spec_of(entry.obj).get('nodeName') == node

    async def _related(self, a: AccessRequest, node: str) -> Decision:
        """Allow a node to read its pods and each object that they refer to, and to request their tokens."""
        if a.resource == 'serviceaccounts':
            requests_token = a.full_resource == 'serviceaccounts/token' and a.verb == 'create'
            gets_account = a.verb == 'get' and not a.subresource
            if not (requests_token or gets_account):
                return _no('can only create tokens for individual service accounts')
        elif a.subresource or a.verb not in READ:
            return NO_OPINION
        if a.resource == 'pods' and not a.name:
            chosen = _chosen_node(a.field_selector)
            return ALLOW if chosen == node else _no('can only list/watch pods with spec.nodeName field selector')
        if not a.name:  # a list would also show the objects of other nodes' pods
            return _no('No Object name found')
        if await self._reaches(node, a.resource, a.namespace, a.name):
            return ALLOW
        return _unrelated(node)

    async def _reaches(self, node: str, resource: str, namespace: str, name: str) -> bool:
        for attempt in (1, 2):
            if self._has(node, resource, namespace, name):
                return True
            if attempt == 1:
                await self._cache.fresh()  # bound a moment ago, perhaps through another API server
        return False

    def _has(self, node: str, resource: str, namespace: str, name: str) -> bool:
        """Whether a chain of references leads from a pod of the node to the object: pod, claim, volume, Secret."""
        if resource != 'persistentvolumes':
            direct = self._graph.refers((node, resource, namespace, name))
            return direct or (resource == 'secrets' and {'namespace': namespace, 'name': name} in self._secrets(node))
        entry = self._cache.peek(f'/registry/persistentvolumes/{name}')
        claim = (spec_of(entry.obj).get('claimRef') if entry is not None else None) or {}
        ref = (node, 'persistentvolumeclaims', str(claim.get('namespace')), str(claim.get('name')))
        return self._graph.refers(ref)

    def _secrets(self, node: str) -> Iterator[Obj]:
        """The references to the Secrets that a node hands to the CSI drivers of its pods' PersistentVolumes."""
        for namespace, name in self._graph.claims(node):
            claim = self._cache.peek(f'/registry/persistentvolumeclaims/{namespace}/{name}')
            volume = claim and self._cache.peek(f'/registry/persistentvolumes/{spec_of(claim.obj).get("volumeName")}')
            spec = spec_of(volume.obj) if volume else {}
            bound = spec.get('claimRef') or {}
            if (bound.get('namespace'), bound.get('name')) == (namespace, name):
                yield from filter(None, map((spec.get('csi') or {}).get, CSI_SECRETS))


def _reads_dns_settings(a: AccessRequest) -> bool:
    """Whether this reads a ConfigMap of the cluster's DNS. Unlike a kubelet, each of our agents is a name server."""
    is_there = (a.group, a.full_resource, a.namespace) == ('', 'configmaps', clusterdns.NAMESPACE)
    return is_there and a.name in clusterdns.CONFIGMAPS and a.verb in READ


def _needs_a_pod(a: AccessRequest) -> bool:
    """Whether a node has this access only through a pod that is bound to it. Writes of pods are in RULES."""
    if a.group == '':
        return a.resource in GRAPH or (a.resource == 'pods' and a.verb in READ)
    return (a.group, a.resource, a.verb) == ('resource.k8s.io', 'resourceclaims', 'get')


def _is_named_after(a: AccessRequest, node: str) -> bool:
    """Whether this gets or writes the object with the node's name.

    The URL of a create has no name. NodeRestriction checks the one in its body.
    """
    is_unnamed_create = a.verb == 'create' and not a.name
    return a.verb in {'get', *WRITE} and (a.name == node or is_unnamed_create)


def _no(why: str) -> Decision:
    """A "no opinion" with a reason. Another authorizer may still allow the request."""
    return Decision('no opinion', why)


def _unrelated(node: str) -> Decision:
    return _no(f"no relationship found between node '{node}' and this object")


def _chosen_node(selector: str) -> str | None:
    try:
        return parse_field_selector(selector).exact('spec.nodeName')
    except SelectorError:
        return None
