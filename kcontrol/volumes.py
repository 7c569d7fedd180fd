"""Matching claims to volumes: names, sizes and compatibility. Pure.

Source: pkg/controller/volume/persistentvolume/index.go (findBestMatchForClaim), component-helpers storage/volume.
"""

from collections.abc import Iterable, Mapping
from decimal import Decimal

from kcontrol.scheduler.terms import parse_node_term
from kcore.contracts.holders import holder_of
from kcore.contracts.localvolumes import STORE_KEY, claim_key
from kcore.meta import quantity
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    get_path,
    labels_of,
    name_of,
    namespace_of,
    spec_of,
    uid_of,
)
from kcore.meta.selectors import EVERYTHING, LabelSelector, from_label_selector

BIND_COMPLETED = 'pv.kubernetes.io/bind-completed'
BOUND_BY_CONTROLLER = 'pv.kubernetes.io/bound-by-controller'
SELECTED_NODE = 'volume.kubernetes.io/selected-node'
CLASS_ANNOTATION = 'volume.beta.kubernetes.io/storage-class'
ATTRIBUTES_CLASS_FIELD = 'volumeAttributesClassName'
CURRENT_ATTRIBUTES = 'currentVolumeAttributesClassName'
WAIT_FOR_FIRST_CONSUMER = 'WaitForFirstConsumer'
"""The binding mode of classes whose claims are bound with the placement of a pod."""


def claims_of(pod: Obj) -> list[str]:
    """Names of the claims that a pod uses, those of its ephemeral volumes included."""
    return [name for name, _ in claims_by_origin(pod)]


def claims_by_origin(pod: Obj) -> Iterable[tuple[str, bool]]:
    """Names of claims, and whether each is made for this pod (an ephemeral volume)."""
    for volume in spec_of(pod).get('volumes') or ():
        if volume.get('persistentVolumeClaim'):
            yield str(volume['persistentVolumeClaim'].get('claimName')), False
        elif volume.get('ephemeral'):
            yield f'{name_of(pod)}-{volume.get("name")}', True


def by_used_claim(pod: Obj) -> list[str]:
    """Index function of pods: the keys of their claims."""
    return [f'{namespace_of(pod)}/{name}' for name in claims_of(pod)]


def by_reservation(volume: Obj) -> Iterable[str]:
    """Index function of volumes: the key of their claim; empty without one."""
    return (claim_key(volume),)


def class_of(obj: Obj) -> str:
    return str(annotations_of(obj).get(CLASS_ANNOTATION) or get_path(obj, 'spec.storageClassName') or '')


def refers_to(volume: Obj, claim: Obj) -> bool:
    """Whether the volume is reserved for this claim; one without a uid was reserved by a person."""
    ref = get_path(volume, 'spec.claimRef') or {}
    named = (ref.get('namespace'), ref.get('name')) == (namespace_of(claim), name_of(claim))
    return named and ref.get('uid') in (None, '', uid_of(claim))


def why_unfit(volume: Obj, claim: Obj) -> str:
    """Why the volume cannot serve the claim, as the API's users read it; empty when it can."""
    spec = spec_of(volume)
    wanted = spec_of(claim)
    if deleting(volume):
        return f'the volume is marked for deletion "{name_of(volume)}"'
    if size_of(volume) < requested_size(claim):
        return 'requested PV is too small'
    if class_of(volume) != class_of(claim):
        return 'storageClassName does not match'
    return _unsuited(spec, wanted)


def _unsuited(spec: Obj, wanted: Obj) -> str:
    """Why a volume's spec cannot serve a claim's, even if it is reserved for that claim; empty if it can."""
    if (spec.get(ATTRIBUTES_CLASS_FIELD) or '') != (wanted.get(ATTRIBUTES_CLASS_FIELD) or ''):
        return 'volumeAttributesClassName does not match'
    if mode_of(spec) != mode_of(wanted):
        return 'incompatible volumeMode'
    if not set(wanted.get('accessModes') or ()) <= set(spec.get('accessModes') or ()):
        return 'incompatible accessMode'
    return ''


def mode_of(spec: Obj) -> str:
    return str(spec.get('volumeMode') or 'Filesystem')


def size_of(volume: Obj) -> Decimal:
    return quantity.parse(get_path(volume, 'spec.capacity.storage') or '0')


def requested_size(claim: Obj) -> Decimal:
    return quantity.parse(get_path(claim, 'spec.resources.requests.storage') or '0')


def reserved_for(claim: Obj, volumes: Iterable[Obj]) -> Obj | None:
    """The volume that was reserved for the claim, whatever its class and labels."""
    for volume in volumes:
        if get_path(volume, 'spec.claimRef') is None or not refers_to(volume, claim) or deleting(volume):
            continue
        if size_of(volume) >= requested_size(claim) and not _unsuited(volume['spec'], claim['spec']):
            return volume
    return None


def is_free(volume: Obj) -> bool:
    phase = get_path(volume, 'status.phase')
    return get_path(volume, 'spec.claimRef') is None and phase in (None, 'Pending', 'Available')


def selector_of(claim: Obj) -> LabelSelector:
    selector = get_path(claim, 'spec.selector')
    return EVERYTHING if selector is None else from_label_selector(selector)


def fitting_volumes(claim: Obj, volumes: Iterable[Obj]) -> list[Obj]:
    """The free volumes that fit, best first: those that offer the least beyond the access modes asked for, by size."""
    selector = selector_of(claim)
    free = (v for v in volumes if is_free(v) and not why_unfit(v, claim) and selector.matches(labels_of(v)))
    return sorted(free, key=lambda v: (len(v['spec'].get('accessModes') or ()), size_of(v), name_of(v)))


def is_held_elsewhere(volume: Obj, labels: Mapping[str, str]) -> bool:
    """Whether the data of a hand-made volume lie on another machine than that of the node with these labels."""
    holder = holder_of(volume)
    return holder is not None and not holder.admits(labels.get(STORE_KEY, ''))


def is_reachable_from(volume: Obj, node: str, labels: Mapping[str, str]) -> bool:
    """Whether the volume can be reached from the node of that name and those labels."""
    if is_held_elsewhere(volume, labels):
        return False
    required = get_path(volume, 'spec.nodeAffinity.required')
    if not required:
        return True
    terms = map(parse_node_term, required.get('nodeSelectorTerms') or ())
    return any(term.matches(node, labels) for term in terms)


def class_allows_node(storage: Obj, labels: Mapping[str, str]) -> bool:
    """Whether the class may have volumes on a node with these labels."""
    terms = storage.get('allowedTopologies') or ()
    return not terms or any(
        all(labels.get(e['key']) in e['values'] for e in term.get('matchLabelExpressions') or ()) for term in terms
    )


def reservation_patch(volume: Obj, claim: Obj) -> Obj | None:
    """The patch that reserves the volume for the claim; None if it is reserved already."""
    ref = get_path(volume, 'spec.claimRef') or {}
    if ref.get('uid') and refers_to(volume, claim):
        return None
    # A reservation that a person made stays theirs: it is not dropped when the claim chooses otherwise.
    mark = {} if ref else {'metadata': {'annotations': {BOUND_BY_CONTROLLER: 'yes'}}}
    return {'spec': {'claimRef': claim_ref(claim)}, **mark}


def claim_ref(claim: Obj) -> Obj:
    return {
        'apiVersion': 'v1',
        'kind': 'PersistentVolumeClaim',
        'namespace': namespace_of(claim),
        'name': name_of(claim),
        'uid': uid_of(claim),
        'resourceVersion': claim['metadata'].get('resourceVersion', ''),
    }
