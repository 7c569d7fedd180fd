"""StorageClass: how volumes of a kind are made."""

from __future__ import annotations

from datetime import datetime

from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy, put_defaults
from kapi.kinds.field import Field, repeated, unique
from kapi.kinds.podspec.warnings import DEPRECATED_NODE_LABELS
from kapi.kinds.printing import AGE, flag, text
from kapi.kinds.rules import DECLARATIVE
from kapi.registry.broken import forbidden
from kapi.registry.kind import Col, Kind
from kapi.registry.strategy import Invalid
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, name_of

IS_DEFAULT = 'storageclass.kubernetes.io/is-default-class'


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
        obj.immutable('volumeBindingMode')
        for key in ('parameters', 'provisioner', 'reclaimPolicy'):
            if self.gates.is_open(DECLARATIVE):
                obj.immutable(key)
            elif obj.get(key) != obj[key].old:
                obj[key].forbidden(f'updates to {key} are forbidden.')

    def note_empty(self, new: Obj, old: Obj, fields: list[str]) -> list[Invalid]:
        if self.gates.is_open(DECLARATIVE):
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


def _name(obj: Obj, _now: datetime) -> str:
    default = 'true' in map(annotations_of(obj).get, (IS_DEFAULT, IS_DEFAULT.replace('.', '.beta.', 1)))
    return f'{name_of(obj)} (default)' if default else name_of(obj)


KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'storageclasses', 'StorageClass', namespaced=False),
    strategy=StorageClassStrategy(),
    short=('sc',),
    name_first=False,
    columns=(
        Col('Name', _name, format='name', description='Name of the class, and whether it is the default.'),
        Col('Provisioner', text('provisioner'), description='Who makes the volumes.'),
        Col('ReclaimPolicy', text('reclaimPolicy', 'Delete'), description='What happens when one is released.'),
        Col('VolumeBindingMode', text('volumeBindingMode', 'Immediate'), description='When claims are bound.'),
        Col('AllowVolumeExpansion', flag('allowVolumeExpansion'), description='Whether volumes may grow.'),
        AGE,
    ),
)
