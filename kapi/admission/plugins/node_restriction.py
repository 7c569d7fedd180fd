"""NodeRestriction: a node agent writes its own Node, its own Lease, and pods that are bound to it, and no others.

Reading is limited by the Node authorizer (`kapi/authz/node.py`). Source: plugin/pkg/admission/noderestriction.
"""

from cryptography.x509.oid import NameOID

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.plugins.certificates import parsed_request
from kapi.admission.plugins.node_tokens import check_token_request, existing
from kapi.admission.plugins.pod_certificates import check_node_request
from kapi.authz import union
from kapi.authz.graph import MIRROR_ANNOTATION
from kapi.authz.node import LEASE_NAMESPACE, node_of
from kapi.errors import NotFound
from kapi.storage.cache import Cache
from kcore.contracts import simulation
from kcore.contracts.holders import HOLDER, held_path
from kcore.contracts.nodelabels import is_reserved_label
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, annotations_of, labels_of, spec_of, status_of
from kcore.meta.podrefs import api_reference, objects_used_by

OWN_PODS = 'pods with spec.nodeName set to itself'
KUBELET_SIGNERS = ('kubernetes.io/kube-apiserver-client-kubelet', 'kubernetes.io/kubelet-serving')
CLAIM_FIELDS: dict[str, set[str]] = {
    'metadata': {'resourceVersion', 'managedFields'},
    'spec': set(),
    'status': {'capacity', 'conditions', 'allocatedResources', 'allocatedResourceStatuses'},
}
"""The fields of a PersistentVolumeClaim that a node may change."""
VOLUME_FIELDS: dict[str, set[str]] = {'metadata': {'resourceVersion', 'managedFields', 'annotations'}, 'spec': set()}
CLAIM_STATUSES = {
    'resourceClaimStatuses': 'resource claim statues',  # upstream's spelling
    'extendedResourceClaimStatus': 'extended resource claim status',
}
"""The fields of a pod's status that decide which claims its node may read."""


class NodeRestriction(Plugin):
    name = 'NodeRestriction'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE', 'DELETE'})
    keeps_defaults = True

    def __init__(self, cache: Cache, authz: union.Authorizers, gates: Gates) -> None:
        self._cache = cache
        self._gates = gates
        self._authz = authz

    def may_change(self, a: Attributes) -> bool:
        """Nothing is changed. But claims and volumes are compared whole, so they need the defaults of a copy."""
        return a.kind.resource.plural in {'persistentvolumeclaims', 'persistentvolumes'} and self.may_refuse(a)

    def may_refuse(self, a: Attributes) -> bool:
        return NODES_GROUP in a.user.groups or a.user.name == simulation.SIMULATOR_USER

    async def mutate(self, a: Attributes) -> None:
        """Check a write. As upstream, this phase is used because it sees the object as the node has sent it.

        A node must name its own object. So the name is the request's, which a deletecollection lacks.
        """
        node = self._node(a)
        if not node:
            return
        r = a.kind.resource
        match (r.group, r.plural, a.subresource, a.operation):
            case ('', 'pods', '', 'CREATE'):
                await self._check_mirror(a, node)
            case ('', 'pods', '', 'DELETE'):
                if await self._node_of_pod(a) != node:
                    raise a.forbidden(f'node "{node}" can only delete {OWN_PODS}')
            case ('', 'pods', 'eviction', 'CREATE'):
                if await self._node_of_pod(a) != node:
                    raise a.forbidden(f'node {node} can only evict {OWN_PODS}')
            case ('', 'serviceaccounts', 'token', 'CREATE'):
                await check_token_request(a, node, self._cache, self._authz)
            case ('certificates.k8s.io', 'podcertificaterequests', '', 'CREATE'):
                await check_node_request(a, node, self._cache, self._authz)
            case _:
                _check_without_look_up(a, node)

    def _node(self, a: Attributes) -> str | None:
        """The node that makes the request; None for other users. Raises Forbidden."""
        if a.user.name == simulation.SIMULATOR_USER:
            return self._simulated_node(a)
        node = node_of(a.user.groups, a.user.name)
        if node == '':
            raise a.forbidden(f'could not determine node from user "{a.user.name}"')
        return node

    def _simulated_node(self, a: Attributes) -> str:
        """The name of the simulated node that a request of the node simulator is about. Other nodes are refused."""
        node = spec_of(a.old or {}).get('nodeName', '') if a.kind.resource == PODS else a.name
        if a.is_for('resource.k8s.io', 'resourceslices'):
            node = spec_of(a.old or a.obj or {}).get('nodeName', '')
        if a.kind.resource == NODES:
            known = a.old or a.obj
        else:  # a Node that was just created or deleted is judged by its name
            entry = self._cache.peek(f'/registry/nodes/{node}')
            known = entry.glance() if entry is not None else None
        if not (simulation.is_simulated(known) if known else simulation.node_number(node)):
            raise a.forbidden('the node simulator can only modify simulated nodes, their leases and their pods')
        return str(node)

    async def _node_of_pod(self, a: Attributes) -> str:
        if a.operation == 'DELETE' and not a.review_name:  # a deletecollection, which skips a pod that is not found
            raise NotFound.of(PODS, '')
        pod = a.old or await existing(self._cache, PODS, a.name, a.namespace)
        return spec_of(pod).get('nodeName') or ''

    async def _check_mirror(self, a: Attributes, node: str) -> None:
        """Check a mirror pod: it must belong to the node that creates it, and refer to no other object."""
        pod = a.obj or {}
        spec = spec_of(pod)
        if MIRROR_ANNOTATION not in annotations_of(pod):
            raise a.forbidden(
                f'pod does not have "{MIRROR_ANNOTATION}" annotation, node "{node}" can only create mirror pods'
            )
        if spec.get('nodeName') != node:
            raise a.forbidden(f'node "{node}" can only create {OWN_PODS}')
        await self._check_mirror_owner(a, pod['metadata'], node)
        is_strict = self._gates.is_enabled(ungated.MIRROR_PODS_REFER_TO_NOTHING)
        named = api_reference(spec) if is_strict else _reference_in_1_33(spec)
        if named:
            raise a.forbidden(f'node "{node}" can not create pods that reference {named}')

    async def _check_mirror_owner(self, a: Attributes, meta: Obj, node: str) -> None:
        """Check that a mirror pod's only owner is its Node, as its controller. Source: noderestriction, admitPodCreate.

        So no workload counts or adopts the pod, and it goes with its Node without holding up that deletion.
        """
        owners = meta.get('ownerReferences') or ()
        only = f'node "{node}" can only create pods with'
        if len(owners) > 1:
            raise a.forbidden(f'{only} a single owner reference set to itself')
        owner = owners[0] if owners else {}
        if (owner.get('apiVersion'), owner.get('kind'), owner.get('name')) != ('v1', 'Node', node):
            raise a.forbidden(f'{only} an owner reference set to itself')
        if owner.get('controller') is not True:
            raise a.forbidden(f'{only} a controller owner reference set to itself')
        if owner.get('blockOwnerDeletion'):
            raise a.forbidden(f'node "{node}" must not set blockOwnerDeletion on an owner reference')
        await self._cache.fresh()  # the Node may have been replaced a moment ago, through another API server
        uid = (await existing(self._cache, NODES, node))['metadata']['uid']
        if owner.get('uid') != uid:
            raise a.forbidden(f'node {node} UID mismatch: expected {owner.get("uid")} got {uid}')


def _reference_in_1_33(spec: Obj) -> str:
    """The first kind of object that a pod refers to, of the fewer kinds that Kubernetes 1.33 looks for."""
    named = {resource for resource, _ in objects_used_by(spec, '')}
    volumes = spec.get('volumes') or ()
    projections = [source for volume in volumes for source in (volume.get('projected') or {}).get('sources') or ()]
    found = {
        'a service account': spec.get('serviceAccountName'),
        'secrets': 'secrets' in named,
        'configmaps': 'configmaps' in named,
        'clustertrustbundles': any('clusterTrustBundle' in source for source in projections),
        'persistentvolumeclaims': any('persistentVolumeClaim' in volume for volume in volumes),
        'resourceclaims': spec.get('resourceClaims'),
    }
    return next((kind for kind, is_named in found.items() if is_named), '')


def _check_without_look_up(a: Attributes, node: str) -> None:
    """Check a write that no other object has a bearing on."""
    r = a.kind.resource
    match (r.group, r.plural):
        case ('', 'nodes'):
            _check_node(a, node)
        case ('', 'pods') if a.subresource == 'status':
            _check_pod_status(a, node)
        case ('', 'pods') if a.subresource:
            raise a.forbidden(
                f"unexpected pod subresource \"{a.subresource}\", only 'status' and 'eviction' are allowed"
            )
        case ('', 'pods'):
            raise a.forbidden(
                f'unexpected operation "{a.operation}", node "{node}" can only create and delete mirror pods'
            )
        case ('', 'persistentvolumeclaims'):
            _check_claim(a, node)
        case ('', 'persistentvolumes') if a.operation == 'UPDATE' and not a.subresource:
            _check_volume(a, node)
        case ('certificates.k8s.io', 'podcertificaterequests'):
            raise a.forbidden(f'unexpected operation {a.operation}')
        case ('certificates.k8s.io', 'certificatesigningrequests') if a.operation == 'CREATE':
            _check_signing_request(a, node)
        case ('coordination.k8s.io', 'leases'):
            _check_lease(a, node)
        case ('resource.k8s.io', 'resourceslices'):
            _check_slice(a, node)
        case ('storage.k8s.io', 'csinodes') if a.review_name != node:
            raise a.forbidden('can only access CSINode with the same name as the requesting node')


def _check_pod_status(a: Attributes, node: str) -> None:
    new = a.obj or {}
    old = a.old or {}
    if spec_of(old).get('nodeName') != node:
        raise a.forbidden(f'node "{node}" can only update pod status for {OWN_PODS}')
    if labels_of(new) != labels_of(old):
        raise a.forbidden(f'node "{node}" cannot update labels through pod status')
    for field, what in CLAIM_STATUSES.items():
        if _differ(status_of(new), status_of(old), field):
            raise a.forbidden(f'node "{node}" cannot update {what}')


def _check_node(a: Attributes, node: str) -> None:
    refused = f'node "{node}" is not allowed to'
    if a.review_name != node:
        raise a.forbidden(f'{refused} modify node "{a.review_name}"')
    new = a.obj
    if new is None:  # a deletion, which only a role can allow
        return
    old = a.old or {'metadata': {}}
    changed = labels_of(old).items() ^ labels_of(new).items()
    labels = ', '.join(sorted({key for key, _ in changed if is_reserved_label(key)})) if changed else ''
    sets_source = spec_of(new).get('configSource') not in (None, spec_of(old).get('configSource'))
    if a.operation == 'CREATE':
        if sets_source:
            raise a.forbidden(f'{refused} create pods with a non-nil configSource')
        if labels:
            raise a.forbidden(f'{refused} set the following labels: {labels}')
        return
    if sets_source:
        raise a.forbidden(f'{refused} update configSource to a new non-nil configSource')
    if _differ(spec_of(new), spec_of(old), 'taints') and a.user.name != simulation.SIMULATOR_USER:
        raise a.forbidden(f'{refused} modify taints')
    if _differ(new['metadata'], old['metadata'], 'ownerReferences'):
        raise a.forbidden(f'{refused} modify ownerReferences')
    if labels:
        raise a.forbidden(f'is not allowed to modify labels: {labels}')


def _check_claim(a: Attributes, node: str) -> None:
    """Allow a node to report the resize of a volume, and to change nothing else of a claim."""
    if a.subresource != 'status':
        raise a.forbidden('may only update PVC status')
    changed = _changed_fields(a, CLAIM_FIELDS)
    if changed:
        others = 'fields other than status.quantity and status.conditions'
        raise a.forbidden(f'node "{node}" is not allowed to update {others}: {", ".join(changed)}')


def _check_volume(a: Attributes, node: str) -> None:
    """Allow a node to record the holder of a hand-made volume that has none, and to change nothing else."""
    new, old = (annotations_of(volume or {}) for volume in (a.obj, a.old))
    keys = {key for key, _ in new.items() ^ old.items()}
    may_record = not old.get(HOLDER) and held_path(a.old or {}) is not None
    if _changed_fields(a, VOLUME_FIELDS) or keys - ({HOLDER} if may_record else set()):
        raise a.forbidden(f'node "{node}" can only add the annotation {HOLDER} to a hostPath or local volume')


def _changed_fields(a: Attributes, allowed_by_part: dict[str, set[str]]) -> list[str]:
    changed = []
    for part, allowed in allowed_by_part.items():
        new, old = ((obj or {}).get(part) or {} for obj in (a.obj, a.old))
        changed += [f'{part}.{field}' for field in sorted({*new, *old} - allowed) if _differ(new, old, field)]
    return changed


def _check_signing_request(a: Attributes, node: str) -> None:
    """Refuse a request for the kubelet certificate of another node."""
    spec = spec_of(a.obj or {})
    if spec.get('signerName') not in KUBELET_SIGNERS:
        return
    request = parsed_request(spec)
    if request is None:
        raise a.forbidden('unable to parse csr: PEM block type must be CERTIFICATE REQUEST')
    # Programs differ in which of several common names they read, so all must be the node's.
    names = {name.value for name in request.subject.get_attributes_for_oid(NameOID.COMMON_NAME)}
    if names != {NODE_USER + node}:
        raise a.forbidden(f'can only create a node CSR with CN={NODE_USER}{node}')


def _check_lease(a: Attributes, node: str) -> None:
    if a.namespace != LEASE_NAMESPACE:
        raise a.forbidden(f'can only access leases in the "{LEASE_NAMESPACE}" system namespace')
    if a.review_name != node:
        raise a.forbidden('can only access node lease with the same name as the requesting node')


def _check_slice(a: Attributes, node: str) -> None:
    """An update needs no check: the authorizer has seen `spec.nodeName`, which is immutable."""
    known = a.old or a.obj
    if known and a.operation != 'UPDATE' and spec_of(known).get('nodeName') != node:
        raise a.forbidden(f'can only {a.operation.lower()} ResourceSlice with the same NodeName as the requesting node')


def _differ(new: Obj, old: Obj, field: str) -> bool:
    """Whether a field has changed. An empty value equals a missing one."""
    return (new.get(field) or None) != (old.get(field) or None)
