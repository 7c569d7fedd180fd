"""The claims that a pod needs, and when it needs them no more. Pure. Source: pkg/controller/resourceclaim."""

from collections.abc import Iterable

from kcore.meta.devices import POD_CLAIM_NAME, RESOURCECLAIMS
from kcore.meta.gvk import PODS
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    is_pod_finished,
    name_of,
    namespace_of,
    owner_ref,
    spec_of,
)

PREFIX_CHARS_MAX = 57
"""The longest `generateName` of a claim, so that the generated name fits a label's value."""


def is_done(pod: Obj) -> bool:
    """Whether no container of the pod runs or will ever run."""
    return is_pod_finished(pod) or (deleting(pod) and not spec_of(pod).get('nodeName'))


def made_for(entry: Obj, owned: Iterable[Obj]) -> Obj | None:
    """The claim that was generated for an entry of `spec.resourceClaims`, among those that its pod owns."""
    made = (claim for claim in owned if annotations_of(claim).get(POD_CLAIM_NAME) == entry['name'])
    return min(made, key=name_of, default=None)


def from_template(pod: Obj, entry: Obj, template: Obj, *, blocks_deletion: bool) -> Obj:
    given = spec_of(template).get('metadata') or {}
    owner = owner_ref(pod, PODS)
    if not blocks_deletion:
        del owner['blockOwnerDeletion']
    metadata = {
        'generateName': _prefix(name_of(pod), entry['name']),
        'namespace': namespace_of(pod),
        'labels': given.get('labels') or {},
        'annotations': {**(given.get('annotations') or {}), POD_CLAIM_NAME: entry['name']},
        'ownerReferences': [owner],
    }
    api = RESOURCECLAIMS.api_version
    kind = RESOURCECLAIMS.kind
    return {'apiVersion': api, 'kind': kind, 'metadata': metadata, 'spec': spec_of(template)['spec']}


def _prefix(pod: str, entry: str) -> str:
    """The start of a generated claim's name. If it is too long, both parts are cut in proportion."""
    whole = f'{pod}-{entry}-'
    size = len(whole)
    if size <= PREFIX_CHARS_MAX:
        return whole
    pod, entry = (part[: max(1, len(part) * PREFIX_CHARS_MAX // size)] for part in (pod, entry))
    return f'{pod.rstrip(".")}-{entry}'
