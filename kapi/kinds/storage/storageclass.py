"""StorageClass: how volumes of a kind are made."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from kapi.admission.plugins.default_classes import DefaultStorageClass
from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy, put_defaults
from kapi.kinds.field import Field, repeated, unique
from kapi.kinds.podspec.warnings import DEPRECATED_NODE_LABELS
from kapi.kinds.printing import AGE, changed_by, flag, text
from kapi.kinds.rules import check_tagged_immutable
from kapi.registry.broken import forbidden
from kapi.registry.kind import Kind, PrinterColumn
from kapi.registry.strategy import Invalid
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, name_of


class StorageClassStrategy(PlainStrategy):
    tells_empty = ('parameters',)
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        put_defaults(obj, reclaimPolicy='Delete', volumeBindingMode='Immediate')

    def check(self, obj: Field) -> None:
        obj['provisioner'].name(formats.annotation_key)
        check_parameters(obj['parameters'])
        for policy in obj.filled('reclaimPolicy'):
            policy.one_of('Delete', 'Retain')
        obj['volumeBindingMode'].one_of('Immediate', 'WaitForFirstConsumer')
        terms = [_topology_term(term) for term in obj['allowedTopologies']]
        for term in (*repeated(terms), *(term for term in terms if not term.value)):  # upstream refuses an empty one so
            term.holding('').duplicate()

    def check_update(self, obj: Field) -> None:
        check_tagged_immutable(obj, 'volumeBindingMode')
        for key in ('parameters', 'provisioner', 'reclaimPolicy'):
            if self.gates.is_enabled(ungated.DECLARATIVE_ERRORS):
                check_tagged_immutable(obj, key)
            elif obj.get(key) != obj[key].old:
                obj[key].forbidden(f'updates to {key} are forbidden.')

    def note_empty(self, new: Obj, old: Obj, fields: list[str]) -> list[Invalid]:
        if self.gates.is_enabled(ungated.DECLARATIVE_ERRORS):
            return []
        return [forbidden(key, f'updates to {key} are forbidden.') for key in fields if not old.get(key)]

    def warn(self, obj: Field) -> None:
        for key in (one['key'] for term in obj['allowedTopologies'] for one in term['matchLabelExpressions']):
            if key.value in DEPRECATED_NODE_LABELS:
                key.warn(DEPRECATED_NODE_LABELS[key.value])


def check_parameters(parameters: Field) -> None:
    if len(parameters) > 512:
        parameters.too_long(512)
    parameters.max_bytes(256 * 1024)
    if '' in parameters:
        parameters.holding('').invalid('field can not be empty.')


def _topology_term(term: Field) -> Field:
    """Check a term. Returns it in a form that can be compared regardless of order."""
    requirements = term['matchLabelExpressions']
    unique(requirement['key'] for requirement in requirements)
    for requirement in requirements:
        requirement['key'].matches(names.label_key)
        requirement['values'].require()
        unique(requirement['values'])
    return requirements.holding(frozenset((r.get('key'), frozenset(r.get('values') or ())) for r in requirements))


def _name(obj: Obj, default: str) -> str:
    return f'{default} (default)' if name_of(obj) == default else name_of(obj)


def _marked_name(obj: Obj, _now: datetime) -> str:
    return _name(obj, DefaultStorageClass.default_among([obj]))


def _list_columns(kind: Kind, classes: Sequence[Obj]) -> tuple[PrinterColumn, ...]:
    """The columns of a list, whose names mark the class that a new claim would get."""
    if not kind.strategy.gates.is_enabled(ungated.ONE_DEFAULT_STORAGE_CLASS):
        return kind.columns
    default = DefaultStorageClass.default_among(classes)
    name, *others = kind.columns
    return replace(name, value=lambda obj, _now: _name(obj, default)), *others


_NAME = PrinterColumn(
    'Name', _marked_name, format='name', description='Name of the class, and whether it is the default.'
)
KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'storageclasses', 'StorageClass', namespaced=False),
    strategy=StorageClassStrategy(),
    short=('sc',),
    name_first=False,
    list_columns=_list_columns,
    columns=(
        *changed_by(ungated.ONE_DEFAULT_STORAGE_CLASS, _NAME, text('metadata.name')),
        PrinterColumn('Provisioner', text('provisioner'), description='Who makes the volumes.'),
        PrinterColumn(
            'ReclaimPolicy', text('reclaimPolicy', 'Delete'), description='What happens when one is released.'
        ),
        PrinterColumn(
            'VolumeBindingMode', text('volumeBindingMode', 'Immediate'), description='When claims are bound.'
        ),
        PrinterColumn('AllowVolumeExpansion', flag('allowVolumeExpansion'), description='Whether volumes may grow.'),
        AGE,
    ),
)
