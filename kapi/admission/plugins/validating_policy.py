"""ValidatingAdmissionPolicy: rules in CEL, in force where a binding says, with parameters from other objects.

Source: apiserver pkg/admission/plugin/policy/validating.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

import orjson

from kapi.admission.cel import CelError, Scope
from kapi.admission.celauthz import Decisions
from kapi.admission.chain import Attributes, Concern, Operation, Phase, Plugin
from kapi.admission.matching import CONFIGURATION_GROUP, WriteMatcher
from kapi.admission.plugins.owner_references import Find
from kapi.admission.policies import BoundPolicy, Policies, PolicyError, denial
from kapi.admission.typechecking import TypeChecking
from kapi.admission.versions import seen_as
from kapi.authz.union import Authorizers
from kapi.storage.cache import Cache
from kcore.features.gates import Gates
from kcore.meta.objects import status_of

ANNOTATION_CHARS_MAX = 10 * 1024
FAILURES = 'validation.policy.admission.k8s.io/validation_failure'
"""The audit annotation that lists failed validations."""
FAILURES_MAX = 50
"""The most failed validations that one audit event lists. The rest is left out."""


@dataclass(frozen=True, slots=True)
class Broken:
    """A validation that failed, or could not be evaluated."""

    message: str
    reason: str = 'Invalid'
    index: int = 0
    """The position of the expression in the policy's validations."""


class ValidatingPolicies(Plugin):
    name = 'ValidatingAdmissionPolicy'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE', 'DELETE', 'CONNECT'})

    def __init__(
        self,
        cache: Cache,
        find: Find,
        authz: Authorizers,
        *,
        checking: TypeChecking,
        selection: WriteMatcher,
        gates: Gates,
    ) -> None:
        self._lists_all = gates.is_open('the audit log lists all failed validations')
        self._checking = checking
        self._authz = authz
        self._policies = Policies(cache, find, self.name, selection)
        self.configuration = self._policies.configuration

    def concerns(self, phase: Phase, a: Attributes) -> Concern:
        if phase == 'mutate':
            return 'always' if a.is_for(CONFIGURATION_GROUP, 'validatingadmissionpolicies', 'status') else 'never'
        return super().concerns(phase, a)

    async def mutate(self, a: Attributes) -> None:
        """Fill in `status.typeChecking` when a status write observes a new generation of a policy."""
        new = status_of(a.obj or {})
        old = status_of(a.old or {})
        observed = new.get('observedGeneration') != old.get('observedGeneration')
        if a.obj and observed and new.get('typeChecking') in ({}, old.get('typeChecking') or {}):
            new['typeChecking'] = self._checking.status(a.obj)

    async def validate(self, a: Attributes) -> None:
        decisions = Decisions(self._authz, a)
        denials: list[Broken] = []
        for bound in self._policies.bound(a):
            seen = await seen_as(a, bound.wanted)
            denials += await decisions.during(partial(self._apply, seen, bound, decisions))
        if denials:
            raise denial(a, denials[0].message, denials[0].reason)

    def _apply(self, a: Attributes, bound: BoundPolicy, decisions: Decisions) -> list[Broken]:
        """Evaluate a bound policy, and return its denials.

        An error of the configuration or of an annotation denies whatever the binding's actions are.
        """
        denials: list[Broken] = []
        try:
            for scope in self._policies.scopes(a, bound, decisions):
                for broken in _judge(bound, scope):
                    denials += self._act(a, bound, broken)
                if not isinstance(scope, CelError):
                    a.warnings.extend(f'{bound.title}: {text}' for text in scope.warnings(a.kind.strategy.gates))
                    _annotate(a, bound, scope)
        except CelError as e:
            if not bound.may_fail:
                title = f"{bound.kind} '{bound.name}'" if isinstance(e, PolicyError) else bound.title
                denials.append(Broken(f'{title} denied request: {e}'))
        return denials

    def _act(self, a: Attributes, bound: BoundPolicy, broken: Broken) -> list[Broken]:
        actions = bound.spec.get('validationActions') or ()
        if 'Warn' in actions:
            a.warnings.append(f'Validation failed for {bound.title}: {broken.message}')
        if 'Audit' in actions:
            told = {
                'message': broken.message,
                'policy': bound.name,
                'binding': bound.binding['metadata']['name'],
                'expressionIndex': broken.index,
                'validationActions': actions,
            }
            listed = orjson.loads(a.annotations.get(FAILURES, '[]')) if self._lists_all else []
            if told not in listed and len(listed) < FAILURES_MAX:  # a policy may be evaluated again
                a.annotations[FAILURES] = orjson.dumps([*listed, told]).decode()
        return [Broken(f'{bound.title} denied request: {broken.message}', broken.reason)] if 'Deny' in actions else []


def _judge(bound: BoundPolicy, scope: Scope | CelError) -> Iterator[Broken]:
    if isinstance(scope, CelError):
        yield from () if bound.may_fail else (Broken(str(scope)),)
        return
    for index, rule in enumerate(bound.rules.get('validations') or ()):
        try:
            if not scope.truth(rule['expression']):
                yield Broken(scope.message(rule), rule.get('reason') or 'Invalid', index)
        except CelError as e:
            if not bound.may_fail:
                yield Broken(str(e), index=index)


def _annotate(a: Attributes, bound: BoundPolicy, scope: Scope) -> None:
    for note in bound.rules.get('auditAnnotations') or ():
        value = scope.value(note.get('valueExpression') or 'null')
        if value is not None:
            text = str(value).strip()
            if text:
                a.annotations[f'{bound.name}/{note.get("key")}'] = text[:ANNOTATION_CHARS_MAX]
