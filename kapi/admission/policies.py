"""What validating and mutating CEL policies share: the bindings that match a write, parameters, and variables.

Source: apiserver pkg/admission/plugin/policy/{generic,validating,mutating}.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from kapi.admission.cel import CelError, Scope
from kapi.admission.celauthz import Decisions
from kapi.admission.chain import Attributes, FindKind
from kapi.admission.matching import CONFIGURATION_GROUP, WriteMatcher, cel_request, condition_names, exempt
from kapi.errors import ApiError, Forbidden
from kapi.registry.alias import served_entry
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.storage.cache import Cache
from kapi.storage.delayed import DelayedCopy
from kapi.storage.entries import CacheEntry
from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj, spec_of
from kcore.meta.selectors import from_label_selector

POLICY_RESOURCES = tuple(
    f'/registry/{CONFIGURATION_GROUP}/{phase}admission{ending}/'
    for phase in ('mutating', 'validating')
    for ending in ('policies', 'policybindings')
)
CRD_PREFIX = key_prefix(CRDS)


def find_param_kind(
    find: FindKind, definitions: Cache | DelayedCopy, group: str, version: str, name: str
) -> Kind | None:
    """Find a paramKind. A custom one needs its CRD in `definitions`, which may lag as upstream's discovery does."""
    kind = find(group, version, name)
    return None if kind and kind.edition and definitions.peek(CRD_PREFIX + kind.resource.qualified) is None else kind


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

    def __init__(self, cache: Cache, find: FindKind, kind: str, selection: WriteMatcher) -> None:
        self._cache = cache
        self._find = find
        self._kind = kind
        stem = f'/registry/{CONFIGURATION_GROUP}/{kind.lower().removesuffix("policy")}'
        self._policies = f'{stem}policies/'
        self._bindings = selection.policies.resource(f'{stem}policybindings/')
        self._selection = selection
        self.configuration = None if kind in selection.static else self._bindings

    def matches(self, a: Attributes) -> bool:
        """Whether the resource rules of a bound policy match the write."""
        constraints = (spec_of(policy).get('matchConstraints') or {} for policy, _ in self._pairs(a))
        return any(self._selection.chosen(c.get('resourceRules'), a, c.get('matchPolicy')) for c in constraints)

    async def bound(self, a: Attributes) -> list[BoundPolicy]:
        """The bindings that match the write. If a matching policy has an unknown paramKind, all its bindings do."""
        await self._selection.await_namespace(a)
        found = []
        for policy, binding in self._pairs(a):
            wanted = self._selection.constrained(a, spec_of(policy).get('matchConstraints'))
            if wanted is None:
                continue
            named = spec_of(policy).get('paramKind')
            is_broken = named and self._param_kind(named) is None
            if is_broken or self._selection.constrained(a, spec_of(binding).get('matchResources')):
                found.append(BoundPolicy(self._kind, policy, binding, wanted))
        return found

    def _pairs(self, a: Attributes) -> Iterator[tuple[Obj, Obj]]:
        """Each binding with its policy: those from files and then those of the API, unless the write is exempt."""
        static = self._selection.static
        if self._kind in static and not exempt(a, static=True):
            policies = static[self._kind]
            yield from ((policies[b['spec']['policyName']], b) for b in static[f'{self._kind}Binding'].values())
        for entry in () if exempt(a, policies=True) else self._bindings.select(self._bindings.prefix):
            found = self._selection.policies.peek(f'{self._policies}{spec_of(entry.obj).get("policyName")}')
            if found is not None:
                yield found.obj, entry.obj

    def holds(self, seen: Attributes, bound: BoundPolicy, params: Obj | None, decisions: Decisions) -> bool:
        """Whether the policy's match conditions are true. Raises CelError, Undecided."""
        conditions = bound.rules.get('matchConditions')
        if not conditions:
            return True
        names = condition_names(seen) | {'params': params}
        scope = Scope(names, decisions, seen.kind.strategy.gates, bound.rules.get('variables') or ())
        return scope.holds(conditions)

    def scope(self, seen: Attributes, bound: BoundPolicy, params: Obj | None, decisions: Decisions) -> Scope:
        """The scope of the policy's validations, or of one mutation."""
        names = {
            'object': seen.obj,
            'oldObject': seen.old,
            'request': cel_request(seen),
            'params': params,
            'namespaceObject': self._selection.namespace(seen.namespace),
        }
        return Scope(names, decisions, seen.kind.strategy.gates, bound.rules.get('variables') or ())

    def _param_kind(self, named: Obj) -> Kind | None:
        group, _, version = str(named.get('apiVersion')).rpartition('/')
        return self._find(group, version, str(named.get('kind')))

    async def params(self, a: Attributes, bound: BoundPolicy) -> list[Obj | None]:
        """The parameter objects of a binding, in the version of the paramKind. Raises CelError.

        Without a paramKind or a paramRef, the policy runs once, and `params` is null.
        """
        named = bound.rules.get('paramKind')
        ref = bound.spec.get('paramRef')
        if not named:
            return [None]
        found = self._param_kind(named)
        if found is None:
            group, _, version = str(named.get('apiVersion')).rpartition('/')
            shown = f'{group}/{version}, Kind={named.get("kind")}'
            raise PolicyError(f"failed to configure policy: failed to find resource referenced by paramKind: '{shown}'")
        if not ref:
            return [None]
        entries = self._referenced(a, found, ref)
        if not entries and ref.get('parameterNotFoundAction') != 'Allow':
            raise _misbound('no params found for policy binding with `Deny` parameterNotFoundAction')
        if found.conversion is None:
            return [served_entry(found, entry).obj for entry in entries]
        try:
            return [entry.obj for entry in await found.conversion.served(entries)]
        except ApiError as e:
            raise _misbound(
                f'paramKind kind `{found.resource.kind}` not yet synced to use for admission: {e}'
            ) from None

    def _referenced(self, a: Attributes, found: Kind, ref: Obj) -> list[CacheEntry]:
        prefix = key_prefix(found.storage or found.resource)
        if found.resource.namespaced:
            namespace = ref.get('namespace') or a.review_namespace  # by default each namespace has its own
            if not namespace:
                raise _misbound(
                    'cannot use namespaced paramRef in policy binding that matches cluster-scoped resources'
                )
            prefix += f'{namespace}/'
        elif ref.get('namespace'):
            raise _misbound('paramRef.namespace must not be provided for a cluster-scoped `paramKind`')
        if ref.get('name'):
            entry = self._cache.peek(prefix + ref['name'])
            return [] if entry is None else [entry]
        wanted = from_label_selector(ref.get('selector') or {})
        entries = self._cache.resource(key_prefix(found.storage or found.resource)).select(prefix)
        return [entry for entry in entries if wanted.matches(entry.labels)]


def _misbound(why: str) -> CelError:
    return CelError(f'failed to configure binding: {why}')


def refusal(a: Attributes, messages: list[str]) -> Forbidden:
    """The error from which the denials of policies are made. It has a cause for each message."""
    metadata = (a.obj or {}).get('metadata') or {}
    name = a.review_name or metadata.get('name') or metadata.get('generateName') or 'Unknown'
    return Forbidden.on(a.request_kind.resource, name, messages[0], causes=[{'message': text} for text in messages])
