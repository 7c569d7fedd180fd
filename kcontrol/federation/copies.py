"""The objects that a hub keeps in a member: their content, their marks, and their updates. Pure.

Server-side apply cannot refuse to take over an existing object. So a copy is made by a plain create and changed by
conditional merge patches. An annotation lists the fields that the hub has set, so that it can remove them later.
"""

from copy import deepcopy
from typing import Any

import orjson

from kcontrol.federation.model import Ref, digest, kind_of
from kcore.contracts.federation import GROUP, HUB_LABEL, POLICY_ANNOTATION
from kcore.meta.objects import Obj, annotations_of, labels_of

COPY_OF = f'{GROUP}/copy-of'
FIELDS = f'{GROUP}/fields'
DIGEST = f'{GROUP}/digest'
IMPORT_KEY = f'{GROUP}/import'
"""The key that marks what the hub creates for an exported Service, and nothing else."""
RETAIN_REPLICAS = f'{GROUP}/retain-replicas'
_HUB_NOTES = (
    POLICY_ANNOTATION,
    'kubectl.kubernetes.io/last-applied-configuration',
    'deployment.kubernetes.io/',
    'deprecated.daemonset.',
    'pv.kubernetes.io/',
    'volume.kubernetes.io/',
    'volume.beta.kubernetes.io/storage-provisioner',
)
_JOB_LABELS = ('controller-uid', 'batch.kubernetes.io/controller-uid')


def portable(ref: Ref, template: Obj) -> Obj:
    """The template without its status, and without what the hub has allocated for it."""
    notes = {key: value for key, value in annotations_of(template).items() if not key.startswith(_HUB_NOTES)}
    body = {key: value for key, value in template.items() if key not in {'metadata', 'status'}}
    # Cached objects share equal parts, and deepcopy would keep them shared.
    obj: Obj = orjson.loads(orjson.dumps(ref.new({'labels': labels_of(template), 'annotations': notes}) | body))
    spec = obj.get('spec', {})
    match kind_of(obj):
        case 'Service':
            _drop(spec, 'clusterIPs', 'ipFamilies', 'healthCheckNodePort')
            if spec.get('clusterIP') != 'None':
                _drop(spec, 'clusterIP')
            for port in spec.get('ports', ()):
                _drop(port, 'nodePort')
        case 'Job.batch':
            _drop(spec, 'ttlSecondsAfterFinished')  # a copy that expired would be created and run again
            if not spec.get('manualSelector'):
                _drop(spec, 'selector')
                _drop(labels_of(obj), *_JOB_LABELS)
                _drop(labels_of(spec['template']), *_JOB_LABELS)
        case 'PersistentVolumeClaim' if 'pv.kubernetes.io/bound-by-controller' in annotations_of(template):
            _drop(spec, 'volumeName')
        case 'PersistentVolume':
            _drop(spec.get('claimRef', {}), 'uid', 'resourceVersion')
        case 'ServiceAccount':
            _drop(obj, 'secrets')
        case 'ClusterRole.rbac.authorization.k8s.io' if 'aggregationRule' in obj:
            _drop(obj, 'rules')
    return obj


def _drop(holder: Obj, *keys: str) -> None:
    for key in keys:
        holder.pop(key, None)


def marked(ref: Ref, obj: Obj, hub: str) -> Obj:
    notes = annotations_of(obj) | {COPY_OF: str(ref)}
    made = obj | {'metadata': obj['metadata'] | {'labels': labels_of(obj) | {HUB_LABEL: hub}, 'annotations': notes}}
    notes |= {DIGEST: digest(made), FIELDS: orjson.dumps(_fields(made), option=orjson.OPT_SORT_KEYS).decode()}
    return made


def is_copy(ref: Ref, obj: Obj, hub: str) -> bool:
    """Whether the object is this hub's copy of `ref`.

    The label is not enough: controllers and users copy metadata to other objects.
    """
    return labels_of(obj).get(HUB_LABEL) == hub and annotations_of(obj).get(COPY_OF) == str(ref)


def is_current(live: Obj, wanted: Obj) -> bool:
    return annotations_of(live).get(DIGEST) == annotations_of(wanted)[DIGEST]


def update(live: Obj, wanted: Obj) -> Obj | None:
    """The merge patch that updates exactly this version of a member's copy; None if it is up to date."""
    patch = deepcopy({key: value for key, value in wanted.items() if key != 'status'})
    if labels_of(wanted).get(RETAIN_REPLICAS) == 'true' and live.get('spec', {}).get('replicas'):
        patch['spec']['replicas'] = live['spec']['replicas']
    if contains(live, patch):
        return None
    try:
        before = orjson.loads(annotations_of(live).get(FIELDS, ''))
    except ValueError:  # edited in the member; this patch restores it
        before = {}
    _remove(patch, before)
    _drop(patch, 'status')
    patch['metadata'] |= {key: live['metadata'][key] for key in ('uid', 'resourceVersion')}
    return patch


def _fields(value: Any) -> Obj:
    return {key: _fields(inner) for key, inner in value.items()} if isinstance(value, dict) else {}


def _remove(patch: Any, before: Any) -> None:
    if isinstance(patch, dict) and isinstance(before, dict):
        for key, inner in before.items():
            _remove(patch.setdefault(key, None), inner)


def contains(live: Any, wanted: Any) -> bool:
    """Whether `live` differs only by further fields, such as defaults, and by omitted empty values."""
    if isinstance(wanted, dict) and isinstance(live, dict):
        return all(contains(live.get(key), value) for key, value in wanted.items())
    if isinstance(wanted, list) and isinstance(live, list):
        return len(live) == len(wanted) and all(map(contains, live, wanted, strict=False))
    return live == wanted or (live is None and not wanted)
