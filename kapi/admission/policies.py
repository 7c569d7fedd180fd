"""What validating and mutating CEL policies share: the bindings that match a write, parameters, and variables.

Source: apiserver pkg/admission/plugin/policy/{generic,validating,mutating}.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from kapi.admission.cel import CelError, Scope
from kapi.admission.celauthz import Decisions
from kapi.admission.chain import Attributes
from kapi.admission.matching import CONFIGURATION_GROUP, WriteMatcher, cel_request, exempt
from kapi.admission.plugins.owner_references import Find
from kapi.errors import ApiError, Forbidden, InvalidObject, TooLarge
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj, spec_of
from kcore.meta.selectors import from_label_selector

POLICY_RESOURCES = tuple(
    f'/registry/{CONFIGURATION_GROUP}/{phase}admission{ending}/'
    for phase in ('mutating', 'validating')
    for ending in ('policies', 'policybindings')
)


class PolicyError(CelError):
    """A policy is misconfigured in a way that affects all of its bindings."""


@dataclass(frozen=True, slots=True)
class BoundPolicy:
    """A policy together with a binding that matches the current write."""

    kind: str
    policy: Obj
    binding: Obj
    wanted: Kind
    """The version in which the policy sees the write."""

    @property
    def rules(self) -> Obj:
        return spec_of(self.policy)

    @property
    def spec(self) -> Obj:
        return spec_of(self.binding)

    @property
    def name(self) -> str:
        return str(self.policy['metadata']['name'])

    @property
    def may_fail(self) -> bool:
        return self.rules.get('failurePolicy') == 'Ignore'

    @property
    def title(self) -> str:
        return f"{self.kind} '{self.name}' with binding '{self.binding['metadata']['name']}'"


class Policies:
    """The policies of one kind and their bindings, in the order of the bindings' names."""

    def __init__(self, cache: Cache, find: Find, kind: str, selection: WriteMatcher) -> None:
        self._cache = cache
        self._find = find
        self._kind = kind
        stem = f'/registry/{CONFIGURATION_GROUP}/{kind.lower().removesuffix("policy")}'
        self._policies = f'{stem}policies/'
        self._bindings = selection.policies.resource(f'{stem}policybindings/')
        self._selection = selection
        self.configuration = None if kind in selection.static else self._bindings

    def bound(self, a: Attributes) -> Iterator[BoundPolicy]:
        for policy, binding in self._pairs(a):
            wanted = self._selection.constrained(a, spec_of(policy).get('matchConstraints'))
            if wanted is not None and self._selection.constrained(a, spec_of(binding).get('matchResources')):
                yield BoundPolicy(self._kind, policy, binding, wanted)

    def _pairs(self, a: Attributes) -> Iterator[tuple[Obj, Obj]]:
        """Each binding with its policy: those from files and then those of the API, unless the write is exempt."""
        static = self._selection.static
        if self._kind in static and not exempt(a, static=True):
            policies = static[self._kind]
            yield from ((policies[b['spec']['policyName']], b) for b in static[f'{self._kind}Binding'].values())
        for entry in () if exempt(a) else self._bindings.select(self._bindings.prefix):
            found = self._selection.policies.peek(f'{self._policies}{spec_of(entry.obj).get("policyName")}')
            if found is not None:
                yield found.obj, entry.obj

    def scopes(self, a: Attributes, bound: BoundPolicy, decisions: Decisions) -> Iterator[Scope | CelError]:
        """A scope for each parameter object whose match conditions hold, or the conditions' error.

        Raises CelError, Undecided.
        """
        namespace = None if a.is_for('', 'namespaces') else self._selection.namespace(a.namespace)
        variables = bound.rules.get('variables') or ()
        for params in self._params(a, bound.rules.get('paramKind'), bound.spec.get('paramRef')):
            names = {'object': a.obj, 'oldObject': a.old, 'request': cel_request(a), 'params': params}
            try:
                if not Scope(names, decisions, variables).holds(bound.rules.get('matchConditions') or ()):
                    continue
            except CelError as e:
                yield e
            else:
                yield Scope(names | {'namespaceObject': namespace}, decisions, variables)

    def _params(self, a: Attributes, kind: Obj | None, ref: Obj | None) -> Iterator[Obj | None]:
        """The parameter objects of a binding. Raises CelError if there are none and the binding does not allow that."""
        if not kind:  # without a paramKind or a paramRef, the policy runs once, and `params` is null
            yield None
            return
        group, _, version = str(kind.get('apiVersion')).rpartition('/')
        found = self._find(group, version, str(kind.get('kind')))
        if found is None:
            shown = f'{group}/{version}, Kind={kind.get("kind")}'
            raise PolicyError(f"failed to configure policy: failed to find resource referenced by paramKind: '{shown}'")
        if not ref:
            yield None
            return
        prefix = key_prefix(found.storage or found.resource)
        if found.resource.namespaced:
            namespace = ref.get('namespace') or a.namespace  # by default each namespace has its own parameters
            if not namespace:
                raise _misbound(
                    'cannot use namespaced paramRef in policy binding that matches cluster-scoped resources'
                )
            prefix += f'{namespace}/'
        elif ref.get('namespace'):
            raise _misbound('paramRef.namespace must not be provided for a cluster-scoped `paramKind`')
        entries = self._cache.resource(key_prefix(found.storage or found.resource)).select(prefix)
        if ref.get('name'):
            chosen = [e.obj for e in entries if e.key == prefix + ref['name']]
        else:
            wanted = from_label_selector(ref.get('selector') or {})
            chosen = [e.obj for e in entries if wanted.matches(e.obj['metadata'].get('labels') or {})]
        if not chosen and ref.get('parameterNotFoundAction') != 'Allow':
            raise _misbound('no params found for policy binding with `Deny` parameterNotFoundAction')
        yield from chosen


def _misbound(why: str) -> CelError:
    return CelError(f'failed to configure binding: {why}')


def denial(a: Attributes, why: str, reason: str) -> ApiError:
    refusal = Forbidden.on(a.asked.resource, a.name, why, causes=[{'message': why}])
    if reason == 'Invalid':
        invalid = InvalidObject.plain(str(refusal))
        invalid.details = refusal.details
        return invalid
    return TooLarge(str(refusal), details=refusal.details) if reason == 'RequestEntityTooLarge' else refusal
