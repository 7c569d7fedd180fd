"""What a custom resource does on a write: defaults, generation, schema, rules.

Source: apiextensions-apiserver pkg/registry/customresource/{strategy,status_strategy,validator}.go.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property

import orjson

from kapi.crd.embedded import check_embedded
from kapi.crd.overflow import has_overflow, sets_overflowing
from kapi.crd.rules import Evaluation, RuleNode
from kapi.crd.values import MISSING, NO_FIELD, Values, printed_null
from kapi.errors import Forbidden
from kapi.leniency import Leniency, LenientCase
from kapi.registry.broken import errors_from_complaints, invalid
from kapi.registry.metadata import STANDARD_FINALIZERS
from kapi.registry.strategy import STATUS_OWNS_NO_METADATA, Invalid, Strategy
from kapi.schemas.props import TYPE_META
from kapi.schemas.pruning import WholeFloat
from kapi.schemas.structural import StructuralSchema
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names
from kcore.meta.equality import equal
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, finalizers_of, get_path

CRD_TERMINATING_MESSAGE = 'create not allowed while custom resource definition is terminating'
INT32_MAX = 2**31 - 1
SOUND_KEPT = 4_096
"""How many objects of one kind are remembered as having passed all rules."""
_BLOCKING = frozenset(
    {'FieldValueNotSupported', 'FieldValueRequired', 'FieldValueTooLong', 'FieldValueTooMany', 'FieldValueTypeInvalid'}
)
"""The reasons of schema errors that prevent the evaluation of rules, because rules rely on a valid object."""
_GO_TYPES = {str: 'string', int: 'int64', float: 'float64', WholeFloat: 'float64', bool: 'bool', type(None): '<nil>'}
_NOT_CHECKED = (
    'some validation rules were not checked because the object was invalid; '
    'correct the existing errors to complete validation'
)


class CustomStrategy(Strategy):
    """The write strategy for one version of one CustomResourceDefinition."""

    unconditional_update = False
    status_keeps = ('*',)

    def __init__(
        self,
        schema: StructuralSchema,
        rules: RuleNode | None,
        subresources: Mapping[str, Obj | None],
        gates: Gates,
        *,
        terminating: Resource | None = None,
    ) -> None:
        """Set up the strategy of one CRD version. `terminating` is the resource, if its definition is being deleted."""
        self.gates = gates
        if gates.is_enabled(ungated.CUSTOM_STATUS_OWNS_NO_METADATA):
            self.unowned = STATUS_OWNS_NO_METADATA
        self._terminating = terminating
        self._schema = schema
        self._values = Values(schema.props, gates)
        self.rules = rules
        self._has_status = subresources.get('status') is not None
        self._scale = subresources.get('scale') or {}
        self._sound: set[int] = set()
        """Hashes of objects that passed all rules. Their unchanged parts need no second evaluation."""

    def default(self, obj: Obj) -> None:
        self._schema.default(obj)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        """Raise `metadata.generation` for any change outside the metadata and the status subresource."""
        meta = new['metadata']
        if old is None:
            if self._terminating and self.gates.is_enabled(ungated.TERMINATING_CRD_FORBIDS_CREATES):
                raise Forbidden.on(self._terminating, meta.get('name', ''), CRD_TERMINATING_MESSAGE)
            meta['generation'] = 1
            return
        ignored = (*TYPE_META, 'status') if self._has_status else TYPE_META
        if not all(equal(new.get(k), old.get(k)) for k in new.keys() | old.keys() if k not in ignored):
            meta['generation'] = int(old['metadata'].get('generation') or 0) + 1

    def prepare_status(self, new: Obj, old: Obj) -> None:
        """Drop an applied null status if the stored object has none.

        Upstream reads both as nil, and so sees no change.
        """
        if new.get('status') is None and 'status' not in old:
            new.pop('status', None)

    def validate(self, new: Obj, old: Obj | None) -> Iterator[Invalid]:
        before = MISSING if old is None else old
        broken = [*_name(new['metadata'])] if old is None else []
        broken += self._values.validate(new, before)
        broken += self._scaled(new, old, 'specReplicasPath', 'statusReplicasPath', 'labelSelectorPath')
        if self._schema.embeds:
            broken += check_embedded(self.gates, self._schema.props, new, before)
        return self._with_rules(broken, new, before)

    def validate_status(self, new: Obj, old: Obj) -> Iterator[Invalid]:
        broken = self._values.validate(new, old, only='status')
        broken += self._scaled(new, old, 'statusReplicasPath', 'labelSelectorPath')
        return self._with_rules(broken, new, old)

    def _with_rules(self, broken: list[Invalid], new: Obj, old: Obj) -> Iterator[Invalid]:
        broken += self._values.repetitions(new, old)
        yield from broken
        if self.rules is None:
            return
        if not new['metadata'].get('name') or any(error.cause in _BLOCKING for error in broken):
            yield Invalid(NO_FIELD, f'Invalid value: {printed_null(self.gates)}: {_NOT_CHECKED}')
            return
        digest = _digest(new)
        is_sound = digest is not None and old is not MISSING and _digest(old) in self._sound
        evaluation = Evaluation(self.gates, ratchet=True, sound=is_sound)
        found = evaluation.run(self.rules, new, old)
        excused = evaluation.stranding if found and old is not MISSING and _only_finalizes(new, old) else ()
        yield from (error for error in found if error not in excused)
        if digest is not None and not found and not evaluation.spared:
            if len(self._sound) >= SOUND_KEPT:
                self._sound.clear()
            self._sound.add(digest)

    def _scaled(self, obj: Obj, old: Obj | None, *words: str) -> Iterator[Invalid]:
        """Validate the fields that the scale subresource exposes. A null that the stored object has may stay."""
        for word in words:
            path = self._scale.get(word)
            if not path:
                continue
            value = get_path(obj, path[1:])
            if value is None and (not _is_null(obj, path) or _is_null(old or {}, path)):
                continue
            if word == 'labelSelectorPath':
                if not isinstance(value, str):
                    yield invalid(path, '', _mistyped(path, value, 'string'))
            elif type(value) is not int:
                yield invalid(path, 0, _mistyped(path, value, 'int64'))
            elif not 0 <= value <= INT32_MAX:
                most = f'should be less than or equal to {INT32_MAX}'
                yield invalid(path, value, 'should be a non-negative integer' if value < 0 else most)

    def status_warnings(self, new: Obj, old: Obj) -> Iterator[str]:
        yield from self._spared(new, old)
        yield from self._leniencies(new, old)

    @cached_property
    def _has_overflow(self) -> bool:
        return has_overflow(self._schema.props)

    def _leniencies(self, new: Obj, old: Obj | None) -> Iterator[Leniency]:
        if self._has_overflow and sets_overflowing(self._schema.props, new, old):
            yield Leniency(LenientCase.OVERFLOWING_MAXIMUM)
        if old is not None and _only_finalizes(new, old) and self.stranding_errors(old):
            yield Leniency(LenientCase.FINALIZER_PAST_RULE)

    def stranding_errors(self, obj: Obj) -> list[Invalid]:
        """The errors that refuse each update of a stored object, although an earlier release accepted it."""
        evaluation = Evaluation(self.gates, ratchet=True)
        if self.rules is not None:
            evaluation.run(self.rules, obj, obj)
        return evaluation.stranding

    def _spared(self, new: Obj, old: Obj) -> Iterator[str]:
        """The rules that the object breaks in its unchanged parts, also outside of its status."""
        if self.rules is not None and _digest(new) not in self._sound:
            evaluation = Evaluation(self.gates, ratchet=True)
            evaluation.run(self.rules, new, old)
            yield from (f'{error.field}: {error.message}' for error in evaluation.spared)

    def warnings(self, new: Obj, old: Obj | None) -> Iterator[str]:
        if self.rules is not None and old is not None:
            yield from self._spared(new, old)
        yield from self._leniencies(new, old)
        known = finalizers_of(old or {})
        for finalizer in sorted(set(finalizers_of(new)) - {*known, *STANDARD_FINALIZERS}):
            if '/' not in finalizer:
                path = ' including a path (/)' if '.' in finalizer else ''
                why = f'prefer a domain-qualified finalizer name{path} to avoid accidental conflicts'
                yield f'metadata.finalizers: "{finalizer}": {why} with other finalizer writers'


def _only_finalizes(new: Obj, old: Obj) -> bool:
    """Whether an update changes only the metadata of an object that is being deleted."""
    return deleting(old) and equal(new | {'metadata': None}, old | {'metadata': None})


def _is_null(obj: Obj, path: str) -> bool:
    above, _, name = path[1:].rpartition('.')
    parent = get_path(obj, above)
    return isinstance(parent, dict) and parent.get(name, MISSING) is None


def _mistyped(path: str, value: object, wanted: str) -> str:
    given = _GO_TYPES.get(type(value), 'interface {}')
    return f'{path} accessor error: {"<nil>" if value is None else value} is of the type {given}, expected {wanted}'


def _digest(obj: Obj) -> int | None:
    """A hash of the parts of an object that rules can see; None if it has a WholeFloat, which JSON would hide."""
    meta = obj['metadata']
    seen = obj | {'metadata': (meta.get('name'), meta.get('generateName'))}
    try:
        return hash(orjson.dumps(seen, option=orjson.OPT_SORT_KEYS | orjson.OPT_PASSTHROUGH_SUBCLASS))
    except orjson.JSONEncodeError:
        return None


def _name(meta: Obj) -> Iterator[Invalid]:
    for key, check in (('generateName', names.generate_name(names.dns_subdomain)), ('name', names.dns_subdomain)):
        if meta.get(key):
            yield from errors_from_complaints(f'metadata.{key}', meta[key], check(meta[key]))
