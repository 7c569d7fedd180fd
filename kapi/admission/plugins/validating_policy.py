"""ValidatingAdmissionPolicy: rules in CEL, in force where a binding says, with parameters from other objects.

Source: apiserver pkg/admission/plugin/policy/validating.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

import orjson

from kapi.admission.cel import CelError, Scope
from kapi.admission.celauthz import Decisions
from kapi.admission.chain import Attributes, DynamicPlugin, FindKind, Handling, Operation, Phase
from kapi.admission.matching import CONFIGURATION_GROUP, WriteMatcher
from kapi.admission.policies import BoundPolicy, Policies, PolicyError, refusal
from kapi.admission.typechecking import TypeChecking
from kapi.admission.versions import seen_as
from kapi.errors import ApiError, InvalidObject, TooLarge
from kapi.storage.cache import Cache
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.gojson import with_go_escapes
from kcore.meta.objects import Obj, status_of

ANNOTATION_CHARS_MAX = 10 * 1024
FAILURES = 'validation.policy.admission.k8s.io/validation_failure'
"""The audit annotation that lists failed validations."""
FAILURES_MAX = 50
"""The most failed validations that one audit event lists. The rest is left out."""
Notes = dict[str, dict[str, None]]
"""The distinct values of each audit annotation, in order. Each binding and parameter object may add one."""


@dataclass(frozen=True, slots=True)
class Broken:
    """A validation that failed, or could not be evaluated."""

    message: str
    reason: str = 'Invalid'
    index: int = 0
    """The position of the expression in the policy's validations."""


class ValidatingPolicies(DynamicPlugin):
    name = 'ValidatingAdmissionPolicy'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE', 'DELETE', 'CONNECT'})

    def __init__(
        self,
        cache: Cache,
        find: FindKind,
        decisions: Callable[[Attributes], Decisions],
        *,
        checking: TypeChecking,
        selection: WriteMatcher,
        gates: Gates,
    ) -> None:
        self._failures_max = FAILURES_MAX if gates.is_enabled(ungated.AUDIT_LISTS_ALL_FAILURES) else 1
        self._checking = checking
        self._decisions = decisions
        self._policies = Policies(cache, find, self.name, selection)
        self.configuration = self._policies.configuration

    def handles(self, phase: Phase, a: Attributes) -> Handling:
        if phase == 'mutate':
            return 'always' if a.is_for(CONFIGURATION_GROUP, 'validatingadmissionpolicies', 'status') else 'never'
        return super().handles(phase, a)

    def matches(self, a: Attributes) -> bool:
        return self._policies.matches(a)

    def may_change(self, a: Attributes) -> bool:
        return True

    async def mutate(self, a: Attributes) -> None:
        """Fill in `status.typeChecking` when a status write observes a new generation of a policy."""
        new = status_of(a.obj or {})
        old = status_of(a.old or {})
        observed = new.get('observedGeneration') != old.get('observedGeneration')
        if a.obj and observed and new.get('typeChecking') in ({}, old.get('typeChecking') or {}):
            new['typeChecking'] = self._checking.status(a.obj)

    async def validate(self, a: Attributes) -> None:
        decisions = self._decisions(a)
        denials: list[Broken] = []
        notes: Notes = {}
        for bound in await self._policies.bound(a):
            try:
                found = await self._policies.params(a, bound)
            except CelError as e:
                denials += _failure(bound, e)
                continue
            seen = await seen_as(a, bound.wanted) if found else a
            for params in found:
                denials += await decisions.during(partial(self._apply, seen, bound, params, decisions, notes))
        for key, values in notes.items():
            a.annotate(key, ', '.join(values))
        if denials:
            raise _denial(a, denials[0])

    def _apply(
        self, a: Attributes, bound: BoundPolicy, params: Obj | None, decisions: Decisions, notes: Notes
    ) -> list[Broken]:
        """Evaluate a bound policy with one parameter object, and return its denials."""
        try:
            if not self._policies.holds(a, bound, params, decisions):
                return []
        except CelError as e:
            why = e.unless_ignored(may_fail=bound.may_fail)
            return self._act(a, bound, Broken(why)) if why else []
        scope = self._policies.scope(a, bound, params, decisions)
        denials = [denial for broken in _judge(bound, scope) for denial in self._act(a, bound, broken)]
        for note in bound.rules.get('auditAnnotations') or ():
            try:
                value = scope.value(note.get('valueExpression') or 'null')
            except CelError as e:
                denials += _failure(bound, e)
                continue
            text = '' if value is None else str(value).strip()
            if text:
                notes.setdefault(f'{bound.name}/{note.get("key")}', {})[text[:ANNOTATION_CHARS_MAX]] = None
        return denials

    def _act(self, a: Attributes, bound: BoundPolicy, broken: Broken) -> list[Broken]:
        actions = bound.spec.get('validationActions') or ()
        if 'Warn' in actions:
            a.warn(f'Validation failed for {bound.title}: {broken.message}')
        if 'Audit' in actions:
            told = {
                'message': broken.message,
                'policy': bound.name,
                'binding': bound.binding['metadata']['name'],
                'expressionIndex': broken.index,
                'validationActions': actions,
            }
            listed = orjson.loads(a.annotations.get(FAILURES, '[]'))
            if told not in listed and len(listed) < self._failures_max:  # a policy may be evaluated again
                a.annotations[FAILURES] = with_go_escapes(orjson.dumps([*listed, told])).decode()
        return [Broken(f'{bound.title} denied request: {broken.message}', broken.reason)] if 'Deny' in actions else []


def _judge(bound: BoundPolicy, scope: Scope) -> Iterator[Broken]:
    for index, rule in enumerate(bound.rules.get('validations') or ()):
        try:
            if not scope.truth(rule['expression']):
                yield Broken(scope.message(rule), rule.get('reason') or 'Invalid', index)
        except CelError as e:
            why = e.unless_ignored(may_fail=bound.may_fail)
            if why:
                yield Broken(why, index=index)


def _failure(bound: BoundPolicy, error: CelError) -> list[Broken]:
    """The denial for an error of the configuration or of an annotation, whatever the binding's actions are."""
    title = f"{bound.kind} '{bound.name}'" if isinstance(error, PolicyError) else bound.title
    return [] if bound.may_fail else [Broken(f'{title} denied request: {error}')]


def _denial(a: Attributes, broken: Broken) -> ApiError:
    error = refusal(a, [broken.message])
    if broken.reason == 'Invalid':
        invalid = InvalidObject.plain(str(error))
        invalid.details = error.details
        return invalid
    return TooLarge(str(error), details=error.details) if broken.reason == 'RequestEntityTooLarge' else error
