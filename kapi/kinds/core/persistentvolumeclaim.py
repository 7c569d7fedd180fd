"""PersistentVolumeClaim: a request for storage, and the volume that is bound to it."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy, ensure_spec, fill_empty
from kapi.kinds.compare import differences, without_fields
from kapi.kinds.core.claim_spec import check_claim_spec, default_claim_spec, warn_claim_spec
from kapi.kinds.core.persistentvolume import (
    CLASS_ANNOTATION,
    CLASS_WARNING,
    VOLUME_CLASS,
    access_modes,
    check_volume_mode,
    class_of,
    phase_of,
)
from kapi.kinds.field import IMMUTABLE, NOT_NEGATIVE, Field
from kapi.kinds.printing import AGE, UNSET, text
from kapi.kinds.resources import is_extended, normalize_resources
from kapi.kinds.rules import warn_keys
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, spec_of

_CLASSIC_SOURCES = (('', 'PersistentVolumeClaim'), ('snapshot.storage.k8s.io', 'VolumeSnapshot'))
_RESIZE_STATES = (
    'ControllerResizeInProgress',
    'ControllerResizeInfeasible',
    'NodeResizeInProgress',
    'NodeResizeInfeasible',
    'NodeResizePending',
)


class PersistentVolumeClaimStrategy(PlainStrategy):
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        default_claim_spec(ensure_spec(obj))
        normalize_resources(get_path(obj, 'status.capacity'))

    def default_status(self, obj: Obj) -> None:
        self.default(obj)
        self.default_stored(obj)

    def default_stored(self, obj: Obj) -> None:
        fill_empty(obj.setdefault('status', {}), phase='Pending')

    def check(self, obj: Field) -> None:
        check_claim_spec(obj['spec'])

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        note = obj['metadata']['annotations'].entry(CLASS_ANNOTATION)
        size = spec['resources']['requests']['storage']
        class_name = spec['storageClassName']
        class_added = class_name.given and class_name.old is None and note.old in {None, class_name.value}
        attributes = spec['volumeAttributesClassName']
        bound = obj['status'].get('phase') == 'Bound'
        may_change = {
            attributes.path: bound or not self.gates.is_enabled('VolumeAttributesClass'),
            spec['volumeName'].path: not spec['volumeName'].old,
            class_name.path: class_added,
            size.path: bound,
        }
        if not all(map(may_change.get, differences(spec.old, spec.value, 'spec'))):
            exceptions = 'resources.requests and volumeAttributesClassName for bound claims'
            spec.forbidden(f'spec is immutable after creation except {exceptions}')
        if note.text != note.stored.text and (note.given or not class_added):
            note.at(f'metadata.annotations.{CLASS_ANNOTATION}').invalid(IMMUTABLE)
        check_volume_mode(spec)
        if attributes.changed and not attributes and 'currentVolumeAttributesClassName' in obj['status']:
            value = 'empty string' if attributes.given else 'nil'
            attributes.forbidden(
                f'update to {value} is forbidden when status.currentVolumeAttributesClassName is not nil'
            )
        if size.amount < size.stored.amount and size.amount <= obj['status']['capacity']['storage'].amount:
            size.forbidden('field can not be less than status.capacity')

    def check_status(self, status: Field) -> None:
        for size in status['capacity'].entries():
            _check_size(size)
        allocated = status['allocatedResources']
        for size in allocated.entries():
            if _is_resizable(allocated.holding(size.key)):
                _check_size(size)
        states = status['allocatedResourceStatuses']
        if not self.gates.is_enabled(ungated.SHORTER_ERRORS):
            states = states.named('allocatedResourceStatus')
        for name, state in (states.value or {}).items():
            _is_resizable(states.holding(name))
            if state not in _RESIZE_STATES:
                states.holding(name).unsupported(*_RESIZE_STATES)

    def warn(self, obj: Field) -> None:
        warn_keys(obj['metadata']['annotations'], CLASS_WARNING)
        warn_claim_spec(obj['spec'])

    def prepare(self, new: Obj, old: Obj | None) -> None:
        _link_data_sources(new['spec'], spec_of(old or {}))


def _check_size(size: Field) -> None:
    if size.amount < 0:
        size.invalid(NOT_NEGATIVE)


def _is_resizable(name: Field) -> bool:
    """Whether the name is that of a resizable resource. If it is not, this reports an error."""
    if names.label_key(name.text):
        name.matches(names.label_key)
    elif name.value != 'storage' and not is_extended(name.text):
        name.unsupported('storage')
    else:
        return True
    return False


def _link_data_sources(spec: Obj, before: Obj) -> None:
    """Make a claim's `dataSource` and `dataSourceRef` mirror each other.

    Source: pkg/api/persistentvolumeclaim/util.go.
    """
    source = spec.get('dataSource')
    ref = spec.get('dataSourceRef')
    if ref is not None:
        if not ref.get('namespace'):
            spec.setdefault('dataSource', without_fields(ref, 'namespace'))
    elif source is not None:
        if (source.get('apiGroup') or '', source.get('kind')) in _CLASSIC_SOURCES or 'dataSourceRef' in before:
            spec['dataSourceRef'] = dict(source)
        else:
            del spec['dataSource']


def _capacity(obj: Obj, _now: datetime) -> str:
    return str(get_path(obj, 'status.capacity.storage') or '0') if get_path(obj, 'spec.volumeName') else ''


def _modes(obj: Obj, _now: datetime) -> str:
    return access_modes(get_path(obj, 'status.accessModes')) if get_path(obj, 'spec.volumeName') else ''


KIND = Kind(
    resource=Resource('', 'v1', 'persistentvolumeclaims', 'PersistentVolumeClaim'),
    strategy=PersistentVolumeClaimStrategy(),
    short=('pvc',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Status', phase_of, description='Phase of the claim.'),
        PrinterColumn('Volume', text('spec.volumeName'), description='Volume it is bound to.'),
        PrinterColumn('Capacity', _capacity, description='How much it was given.'),
        PrinterColumn('Access Modes', _modes, description='How it can be mounted.'),
        PrinterColumn('StorageClass', class_of, description='Class it asks for.'),
        VOLUME_CLASS,
        AGE,
        PrinterColumn('VolumeMode', text('spec.volumeMode', UNSET), priority=1, description='Filesystem or Block.'),
    ),
)
