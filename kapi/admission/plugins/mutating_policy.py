"""MutatingAdmissionPolicy: changes written in CEL, as an apply configuration or as a JSON patch.

Policies run in the order of their bindings' names; see also `kapi.admission.reinvocation`. A mutation that fails is
left out, and the others stay. Source: apiserver pkg/admission/plugin/policy/mutating.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from kapi.admission.cel import CelError, Scope
from kapi.admission.celauthz import Decisions
from kapi.admission.chain import Attributes, DynamicPlugin, FindKind, Operation
from kapi.admission.matching import WriteMatcher
from kapi.admission.mutation import adopt, begin, decoded, end
from kapi.admission.policies import CRD_PREFIX, BoundPolicy, Policies, PolicyError, refusal
from kapi.admission.versions import seen_as
from kapi.errors import ApiError, Denied, Unavailable
from kapi.registry.normal import SchemaConformer
from kapi.storage.cache import Cache
from kapi.storage.codec import clone
from kapi.storage.delayed import DelayedCopy
from kcore.features import ungated
from kcore.meta import merging, patch
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of, name_of
from kcore.meta.schema import Node
from kcore.meta.typed import joined, misfits

Failures = list[tuple[str, str]]
"""The message and the reason of each error that denies a write."""


class NotApplicable(CelError):
    """The result of a mutation cannot be applied to the object; the text is for the client."""


class MutatingPolicies(DynamicPlugin):
    name = 'MutatingAdmissionPolicy'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE', 'CONNECT'})

    def __init__(
        self,
        cache: Cache,
        find: FindKind,
        decisions: Callable[[Attributes], Decisions],
        *,
        conform: SchemaConformer,
        node: Callable[[Resource], Node],
        selection: WriteMatcher,
        definitions: Cache | DelayedCopy,
    ) -> None:
        self._late_definitions = definitions if isinstance(definitions, DelayedCopy) else None
        self._decisions = decisions
        self._policies = Policies(cache, find, self.name, selection)
        self.configuration = self._policies.configuration
        self._conform = conform
        self._node = node

    def matches(self, a: Attributes) -> bool:
        return self._policies.matches(a)

    async def mutate(self, a: Attributes) -> None:
        # All selectors and parameters are resolved before the first mutation.
        failures: Failures = []
        invocations: list[tuple[BoundPolicy, Obj | None]] = []
        for bound in await self._policies.bound(a):
            try:
                invocations += [(bound, params) for params in await self._policies.params(a, bound)]
            except CelError as e:
                failures += _failure(bound, e, 'Forbidden')
        if invocations:
            state = begin(a)
            state.enter(self.name, a.obj)
            decisions = self._decisions(a)
            applied = [await self._invoke(a, bound, params, decisions, failures) for bound, params in invocations]
            if any(applied):  # unlike a webhook, a policy runs again for its own patch, even one that changed nothing
                state.note_change(self.name)
            end(a, self.name, self._conform)
        if failures:
            message, reason = failures[0]
            details = refusal(a, [text for text, _ in failures]).details
            raise Denied(message, reason=reason, details=details or {}, code=403)

    async def _invoke(
        self, a: Attributes, bound: BoundPolicy, params: Obj | None, decisions: Decisions, failures: Failures
    ) -> bool:
        """Run a bound policy with one parameter object. Returns whether a mutation was applied."""
        state = begin(a)
        key = name_of(bound.binding), key_of(params) if params else None
        seen = await seen_as(a, bound.wanted)
        try:
            holds = await decisions.during(partial(self._policies.holds, seen, bound, params, decisions))
        except CelError as e:
            failures += _failure(bound, e, 'Invalid')
            return False
        if not holds or not state.is_due(self.name, key):
            return False
        self._require_schema(seen)
        applied = False
        scope = partial(self._policies.scope, seen, bound, params, decisions)
        for mutation in bound.rules.get('mutations') or ():
            try:
                obj = await decisions.during(partial(self._mutated, seen, mutation, scope))
            except patch.ValueDiffers:  # a `test` operation makes a patch conditional
                applied = True
                continue
            except CelError as e:
                failures += _failure(bound, e, 'Invalid')
                continue
            if obj != seen.obj:
                state.note_change(self.name)
            await adopt(a, seen, obj, decisions.worker)
            applied = True
        state.note_call(self.name, key, bound.rules)
        return applied

    def _require_schema(self, a: Attributes) -> None:
        """At Kubernetes' pace, raise Unavailable until the periodic look at the schemas has found a new CRD."""
        late = self._late_definitions
        if late is None or a.obj is None or not a.kind.edition:
            return
        if late.peek(CRD_PREFIX + a.kind.resource.qualified) is None:
            r = a.object_type
            raise Unavailable(
                f'Resource kind {r.api_version}, Kind={r.kind} not found. There can be a delay between when '
                'CustomResourceDefinitions are created and when they are available.'
            )

    def _mutated(self, seen: Attributes, mutation: Obj, new_scope: Callable[[], Scope]) -> Obj:
        """A copy of the object after one mutation. Raises CelError, Undecided, InternalError, ValueDiffers."""
        assert seen.obj is not None
        is_patch = mutation.get('patchType') == 'JSONPatch'
        source = mutation.get('jsonPatch' if is_patch else 'applyConfiguration') or {}
        wanted = new_scope().value(source.get('expression') or '')
        if is_patch:
            return decoded(seen, _patched(seen.obj, wanted), self._conform, 'Strict')
        try:
            return decoded(seen, clone(self._applied(seen, wanted)), self._conform)
        except (NotApplicable, merging.FieldsError, ApiError) as e:
            raise NotApplicable(f'error applying patch: {e}') from None

    def _applied(self, a: Attributes, wanted: Any) -> Obj:
        if not isinstance(wanted, dict):
            raise NotApplicable('ApplyConfiguration must be an object')
        wanted |= {'apiVersion': a.object_type.api_version, 'kind': a.object_type.kind}
        node = self._node(a.object_type)
        some_keys = a.kind.strategy.gates.is_enabled(ungated.PARTIAL_KEYS_IN_APPLY)
        errors = misfits(wanted, node, some_keys=some_keys)
        body = a.subresource_type
        if body is not None and body.kind != 'Binding':  # upstream looks in the OpenAPI of the body's own group
            errors = [f'no corresponding type for {body.group}/{body.version}, Kind={body.kind}']
        if errors:
            raise NotApplicable(f'failed to convert patch object to typed object: {joined(errors)}')
        if a.kind.edition:  # a custom resource still has what an earlier patch added against its schema
            errors = misfits(a.obj, node, some_keys=some_keys, may_repeat=True)
            if errors:
                raise NotApplicable(f'failed to convert original object to typed object: {joined(errors)}')
        place = _atomic(wanted, node, '')
        if place:
            raise NotApplicable(f'invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {place}')
        merged: Obj = merging.merge(a.obj, wanted, node)
        return merged


def _failure(bound: BoundPolicy, error: CelError, reason: str) -> Failures:
    """The message and reason with which an error denies the write; empty if the failurePolicy ignores it."""
    why = error.unless_ignored(may_fail=bound.may_fail)
    if not why:
        return []
    if isinstance(error, PolicyError):
        return [(f'policy "{bound.name}" denied request: {why}', reason)]
    return [(f"policy '{bound.name}' with binding '{name_of(bound.binding)}' denied request: {why}", reason)]


def _patched(obj: Obj, operations: Any) -> Obj:
    if not isinstance(operations, list) or not all(isinstance(o, dict) for o in operations):
        raise NotApplicable('JSONPatch must be a list of JSONPatch objects')
    try:
        return patch.json_patch(obj, operations)
    except patch.ValueDiffers:
        raise
    except patch.PatchError as e:
        raise NotApplicable(f'JSON Patch: {e.detail}') from None


def _atomic(wanted: Any, node: Node, at: str) -> str:
    """The first path at which an apply configuration sets an atomic list or map; '' if there is none."""
    if isinstance(wanted, list):
        if node.list_type == 'atomic':
            return at
        children = ((f'{at}[{i}]', item, node.items) for i, item in enumerate(wanted))
    elif isinstance(wanted, dict):
        if node.atomic:
            return at
        children = ((f'{at}.{key}', value, node.child(key)) for key, value in wanted.items())
    else:
        return ''
    return next(filter(None, (_atomic(v, n, place) for place, v, n in children if n is not None)), '')
