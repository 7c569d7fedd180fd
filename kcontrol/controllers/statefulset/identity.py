"""Names, pods and claims of a StatefulSet's ordinals. Pure.

Source: pkg/controller/statefulset/stateful_set_utils.go.
"""

from kcontrol.controllers.replicaset.plan import pod_from_template
from kcontrol.kinds import STATEFULSETS
from kcontrol.revisions import HASH_LABEL, with_template_of
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, controller_of, labels_of, name_of, namespace_of, owner_ref, uid_of

POD_NAME = 'statefulset.kubernetes.io/pod-name'
POD_INDEX = 'apps.kubernetes.io/pod-index'


def start_of(owner: Obj) -> int:
    return int((owner['spec'].get('ordinals') or {}).get('start') or 0)


def wanted(owner: Obj) -> range:
    """The ordinals that should have a pod."""
    return range(start_of(owner), start_of(owner) + int(owner['spec'].get('replicas', 1)))


def ordinal_of(owner: Obj, pod: Obj) -> int | None:
    """The pod's ordinal; None when its name is not one that this StatefulSet gives."""
    prefix, _, number = name_of(pod).rpartition('-')
    return int(number) if prefix == name_of(owner) and number.isdigit() and str(int(number)) == number else None


def revision_of(pod: Obj) -> str:
    """Name of the ControllerRevision that the pod was made from."""
    return labels_of(pod).get(HASH_LABEL, '')


def claim_templates(owner: Obj) -> list[Obj]:
    return owner['spec'].get('volumeClaimTemplates') or []


def claim_name(template: Obj, owner: Obj, ordinal: int) -> str:
    return f'{name_of(template)}-{name_of(owner)}-{ordinal}'


def identity_labels(owner: Obj, ordinal: int) -> dict[str, str]:
    return {POD_NAME: f'{name_of(owner)}-{ordinal}', POD_INDEX: str(ordinal)}


def pod_for(owner: Obj, revision: Obj, ordinal: int) -> Obj:
    """The pod of an ordinal, from the template that `revision` holds."""
    template = with_template_of(owner, revision)['spec']['template']
    pod = pod_from_template(owner, owner_ref(owner, STATEFULSETS), template)
    meta = pod['metadata']
    name = f'{name_of(owner)}-{ordinal}'
    meta['name'] = name
    meta['labels'] = {**meta.get('labels', {}), HASH_LABEL: name_of(revision), **identity_labels(owner, ordinal)}
    service = owner['spec'].get('serviceName')
    spec = {**pod['spec'], 'hostname': name} | ({'subdomain': service} if service else {})
    claims = claim_templates(owner)
    if claims:
        names = {name_of(t) for t in claims}
        own = [v for v in spec.get('volumes') or () if v.get('name') not in names]
        given = [
            {'name': name_of(t), 'persistentVolumeClaim': {'claimName': claim_name(t, owner, ordinal)}} for t in claims
        ]
        spec['volumes'] = [*given, *own]
    return {**pod, 'spec': spec}


def claims_for(owner: Obj, ordinal: int) -> list[Obj]:
    """The claims of an ordinal as they are created; they outlive the pod."""
    selector = (owner['spec'].get('selector') or {}).get('matchLabels') or {}
    made: list[Obj] = []
    for template in claim_templates(owner):
        meta = template.get('metadata') or {}
        named = {
            'name': claim_name(template, owner, ordinal),
            'namespace': namespace_of(owner),
            'labels': {**(meta.get('labels') or {}), **selector},
        } | {field: meta[field] for field in ('annotations', 'finalizers', 'ownerReferences') if meta.get(field)}
        claim = {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': named, 'spec': template['spec']}
        made.append(claim)
    return made


def retention(owner: Obj) -> tuple[bool, bool]:
    """Whether claims are deleted with the StatefulSet, and whether with a pod that is scaled away."""
    policy = owner['spec'].get('persistentVolumeClaimRetentionPolicy') or {}
    return policy.get('whenDeleted') == 'Delete', policy.get('whenScaled') == 'Delete'


def claim_owners(owner: Obj, claim: Obj, pod: Obj | None, *, condemned: bool) -> list[Obj] | None:
    """`ownerReferences` of a claim as the retention policy wants them; None when they are so already.

    pod: the one that uses the claim, if there is one. A claim whose pod is scaled away falls with it.
    """
    with_set, with_pod = retention(owner)
    held: list[Obj] = claim['metadata'].get('ownerReferences') or []
    kept = [r for r in held if not _ours(owner, r, claim)]
    if not has_other_controller(owner, claim):
        if with_pod and condemned and pod is not None:
            kept.append(owner_ref(pod, PODS))
        elif with_set:
            kept.append(owner_ref(owner, STATEFULSETS))
    return None if sorted(kept, key=_uid) == sorted(held, key=_uid) else kept


def remaining_owners(owner: Obj, claim: Obj, *, condemned: bool) -> list[Obj] | None:
    """A claim's `ownerReferences` without those that would delete it against the policy; None if it has none such."""
    with_set, with_pod = retention(owner)
    held: list[Obj] = claim['metadata'].get('ownerReferences') or []
    kept = [ref for ref in held if with_set or _uid(ref) != uid_of(owner)]
    kept = [ref for ref in kept if (with_pod and condemned) or not _names_its_pod(owner, ref, claim)]
    return None if kept == held else kept


def has_other_controller(owner: Obj, claim: Obj) -> bool:
    """Whether another object controls the claim.

    A claim has one controller at most, so the retention policy skips it.
    """
    ref = controller_of(claim)
    return ref is not None and not _ours(owner, ref, claim)


def is_doomed(owner: Obj, claim: Obj) -> bool:
    """Whether the claim of an ordinal without a pod is about to be deleted, so that the next pod needs a new one."""
    refs = claim['metadata'].get('ownerReferences') or ()
    return retention(owner)[1] and any(_names_its_pod(owner, ref, claim) for ref in refs)


def _ours(owner: Obj, ref: Obj, claim: Obj) -> bool:
    return _uid(ref) == uid_of(owner) or _names_its_pod(owner, ref, claim)


def _names_its_pod(owner: Obj, ref: Obj, claim: Obj) -> bool:
    name = str(ref.get('name') or '')
    return (
        ref.get('kind') == PODS.kind and name_of(claim).endswith(f'-{name}') and name.startswith(f'{name_of(owner)}-')
    )


def _uid(ref: Obj) -> str:
    return str(ref.get('uid'))
