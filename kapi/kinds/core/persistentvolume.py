"""PersistentVolume: a piece of storage."""

import posixpath
from collections.abc import Callable
from datetime import datetime

from kapi.kinds.base import PlainStrategy, ensure_spec, fill_empty, put_defaults
from kapi.kinds.compare import differences, without_fields
from kapi.kinds.core.claim_spec import check_storage_modes
from kapi.kinds.core.storage_sources import (
    PERSISTENT_SOURCES,
    check_storage_source,
    default_storage_source,
    only_source,
    warn_storage_source,
)
from kapi.kinds.field import IMMUTABLE, POSITIVE, Field
from kapi.kinds.podspec.placement import check_node_selector
from kapi.kinds.podspec.warnings import warn_node_terms
from kapi.kinds.printing import AGE, UNSET, text
from kapi.kinds.resources import normalize_resources
from kapi.kinds.rules import warn_keys
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.contracts.localvolumes import STORE_KEY
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, deleting, get_path, name_of, status_of
from kcore.meta.times import format_time

_SHORT_MODES = {'ReadWriteOnce': 'RWO', 'ReadOnlyMany': 'ROX', 'ReadWriteMany': 'RWX', 'ReadWriteOncePod': 'RWOP'}
_NOT_SOURCES = frozenset(
    {
        'accessModes',
        'capacity',
        'claimRef',
        'mountOptions',
        'nodeAffinity',
        'storageClassName',
        'persistentVolumeReclaimPolicy',
        'volumeAttributesClassName',
        'volumeMode',
    }
)
CLASS_ANNOTATION = 'volume.beta.kubernetes.io/storage-class'
CLASS_WARNING = {CLASS_ANNOTATION: 'deprecated since v1.8; use "storageClassName" attribute instead'}
_OPTIONS = 'volume.beta.kubernetes.io/mount-options'
_OPTIONS_WARNING = {_OPTIONS: 'deprecated since v1.31; use "mountOptions" attribute instead'}
_TAKE_OPTIONS = (
    'awsElasticBlockStore', 'azureDisk', 'azureFile', 'cephfs', 'cinder', 'gcePersistentDisk', 'glusterfs', 'iscsi',
    'nfs', 'photonPersistentDisk', 'quobyte', 'rbd', 'vsphereVolume',
)  # fmt: skip
_SINCE = 'lastPhaseTransitionTime'
_STABLE_LABELS = {
    'beta.kubernetes.io/arch': 'kubernetes.io/arch',
    'beta.kubernetes.io/os': 'kubernetes.io/os',
    'beta.kubernetes.io/instance-type': 'node.kubernetes.io/instance-type',
    'failure-domain.beta.kubernetes.io/region': 'topology.kubernetes.io/region',
    'failure-domain.beta.kubernetes.io/zone': 'topology.kubernetes.io/zone',
}


class PersistentVolumeStrategy(PlainStrategy):
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        fill_empty(spec, persistentVolumeReclaimPolicy='Retain')
        put_defaults(spec, volumeMode='Filesystem')
        normalize_resources(spec.get('capacity'))
        default_storage_source(spec)

    def default_status(self, obj: Obj) -> None:
        fill_empty(obj.setdefault('status', {}), phase='Pending')

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_volume_spec(spec, name_of(obj.value))
        capacity = spec['capacity']
        policy = spec['persistentVolumeReclaimPolicy']
        affinity = spec['nodeAffinity']
        capacity.require()
        if list(capacity.value or ()) != ['storage']:
            capacity.unsupported('storage')
        for size in capacity.entries():
            if size.amount <= 0:
                size.invalid(POSITIVE)
        policy.one_of('Delete', 'Recycle', 'Retain')
        if policy.value == 'Recycle' and not posixpath.normpath(spec['hostPath']['path'].text).strip('/'):
            policy.forbidden("may not be 'recycle' for a hostPath mount of '/'")
        if affinity.given and affinity['required'].require('must specify required node constraints'):
            check_node_selector(affinity['required'])
        for name in spec.present('volumeAttributesClassName'):
            name.require('an empty string is disallowed')
            name.optional()
            if STORE_KEY not in annotations_of(obj.value):  # our own volumes have classes without being CSI volumes
                spec['csi'].require('has to be specified when using volumeAttributesClassName')
        if not spec.present(*_TAKE_OPTIONS):
            obj['metadata']['annotations'][_OPTIONS].forbid('may not specify mount options for this volume type')

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        changed = differences(without_fields(spec.old, *_NOT_SOURCES), without_fields(spec.value, *_NOT_SOURCES))
        secret_added = (
            changed == ['.csi.controllerExpandSecretRef'] and not spec['csi']['controllerExpandSecretRef'].old
        )
        if changed and not secret_added:
            spec['persistentvolumesource'].forbidden('spec.persistentvolumesource is immutable after creation')
        check_volume_mode(spec)
        name = spec['volumeAttributesClassName']
        if name.old is not None and not name.given:
            name.forbidden('update from non-nil value to nil is forbidden')
        affinity = spec['nodeAffinity']
        keys = (e['key'] for term in affinity['required']['nodeSelectorTerms'] for e in term['matchExpressions'])
        renamed = {key.path for key in keys if _STABLE_LABELS.get(key.old) == key.value}
        if affinity.old and set(differences(affinity.old, affinity.value, affinity.path)) - renamed:
            affinity.at('nodeAffinity').invalid(f'{IMMUTABLE}, except for updating from beta label to GA')

    def warn(self, obj: Field) -> None:
        spec = obj['spec']
        warn_keys(obj['metadata']['annotations'], CLASS_WARNING | _OPTIONS_WARNING)
        policy = spec['persistentVolumeReclaimPolicy']
        if policy.value == 'Recycle':
            advice = 'Instead, the recommended approach is to use dynamic provisioning.'
            policy.warn(f'The Recycle reclaim policy is deprecated. {advice}')
        warn_node_terms(spec['nodeAffinity']['required']['nodeSelectorTerms'])
        warn_storage_source(
            spec.holding(without_fields(spec.value, 'flocker', 'quobyte'))
        )  # upstream warns only of a pod's

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if old is None:
            new['status'] = {'phase': 'Pending', _SINCE: new['metadata'].get('creationTimestamp')}

    def stamp_status(self, new: Obj, old: Obj, now: Callable[[], datetime]) -> None:
        status = new.setdefault('status', {})
        before = status_of(old)
        if status.get(_SINCE) in {None, before.get(_SINCE)}:
            if status.get('phase') != before.get('phase'):
                status[_SINCE] = format_time(now())
            elif _SINCE in before:
                status[_SINCE] = before[_SINCE]


def check_volume_mode(spec: Field) -> None:
    if spec['volumeMode'].changed:
        spec['volumeMode'].at('volumeMode').invalid(IMMUTABLE)


def check_volume_spec(spec: Field, name: str) -> None:
    """Validate a PersistentVolume's spec, or the inline volume of a VolumeAttachment."""
    check_storage_modes(spec)
    if 'local' in spec and 'nodeAffinity' not in spec:
        spec['nodeAffinity'].required('Local volume requires node affinity')
    order: tuple[str, ...] = PERSISTENT_SOURCES
    if 'flexVolume' in spec and spec.present(*order[: order.index('flexVolume')]):  # upstream allows it beside these
        check_storage_source(spec['flexVolume'], name, persistent=True)
        order = tuple(key for key in order if key != 'flexVolume')
    source = only_source(spec, order)
    if source is not None:
        check_storage_source(source, name, persistent=True)


def access_modes(modes: list[str] | None) -> str:
    """Abbreviate access modes as in `RWO,ROX`, without duplicates and in a fixed order."""
    return ','.join(short for mode, short in _SHORT_MODES.items() if mode in (modes or ()))


def phase_of(obj: Obj, _now: datetime) -> str:
    return 'Terminating' if deleting(obj) else str(get_path(obj, 'status.phase') or '')


def class_of(obj: Obj, _now: datetime) -> str:
    return str(annotations_of(obj).get(CLASS_ANNOTATION, get_path(obj, 'spec.storageClassName') or ''))


def _claim(obj: Obj, _now: datetime) -> str:
    ref = get_path(obj, 'spec.claimRef')
    return f'{ref.get("namespace", "")}/{ref.get("name", "")}' if ref is not None else ''


def _modes(obj: Obj, _now: datetime) -> str:
    return access_modes(get_path(obj, 'spec.accessModes'))


VOLUME_CLASS = PrinterColumn(
    'VolumeAttributesClass', text('spec.volumeAttributesClassName', UNSET), description='Class of tuning.'
)
KIND = Kind(
    resource=Resource('', 'v1', 'persistentvolumes', 'PersistentVolume', namespaced=False),
    strategy=PersistentVolumeStrategy(),
    short=('pv',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Capacity', text('spec.capacity.storage'), description='How much it holds.'),
        PrinterColumn('Access Modes', _modes, description='How it can be mounted.'),
        PrinterColumn(
            'Reclaim Policy', text('spec.persistentVolumeReclaimPolicy'), description='What happens when released.'
        ),
        PrinterColumn('Status', phase_of, description='Phase of the volume.'),
        PrinterColumn('Claim', _claim, description='Claim it is bound to.'),
        PrinterColumn('StorageClass', class_of, description='Class it belongs to.'),
        VOLUME_CLASS,
        PrinterColumn('Reason', text('status.reason'), description='Why it is in this phase.'),
        AGE,
        PrinterColumn('VolumeMode', text('spec.volumeMode', UNSET), priority=1, description='Filesystem or Block.'),
    ),
)
