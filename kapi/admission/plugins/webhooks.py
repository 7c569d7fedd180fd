"""MutatingAdmissionWebhook and ValidatingAdmissionWebhook: external services change and check objects.

Mutating webhooks run one after another, by the name of their configuration; see also `kapi.admission.reinvocation`.
Validating ones run all at once, and the first refusal in order is returned.
Source: apiserver pkg/admission/plugin/webhook/{mutating,validating}/dispatcher.go.
"""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

import orjson
import structlog

from kapi.admission import mutation
from kapi.admission.cel import CelError, Scope
from kapi.admission.celauthz import Decisions
from kapi.admission.chain import OPERATIONS, Attributes, DynamicPlugin
from kapi.admission.matching import CONFIGURATION_GROUP, WriteMatcher, cel_request, condition_names, exempt
from kapi.admission.versions import seen_as
from kapi.admission.webhooks.client import WebhookClient
from kapi.admission.webhooks.review import CallFailed, Response, denial, operations_of
from kapi.audit.audit import PATCH_ANNOTATION
from kapi.errors import Forbidden, InternalError
from kapi.registry.kind import Kind
from kapi.registry.normal import SchemaConformer
from kapi.schemas.sizes import is_heavy
from kapi.storage.cache import Cache
from kcore.env import Env
from kcore.features import ungated
from kcore.gojson import with_go_escapes
from kcore.meta import patch as patches
from kcore.meta.objects import Obj
from kcore.meta.selectors import SelectorError

log = structlog.get_logger('kapi.admission.webhook')


@dataclass(frozen=True, slots=True)
class Hook:
    """One webhook, with the name of its configuration."""

    spec: Obj
    configuration: str

    @property
    def name(self) -> str:
        return str(self.spec.get('name', ''))

    @property
    def may_fail(self) -> bool:
        return self.spec.get('failurePolicy') == 'Ignore'


class _Webhooks(DynamicPlugin):
    """The base of both webhook plugins: selects the webhooks that match a write, and calls one."""

    operations = frozenset(OPERATIONS)
    configured_by = ''
    kind = ''
    """The type of webhook, as audit annotations spell it."""

    def __init__(
        self,
        cache: Cache,
        env: Env,
        client: WebhookClient,
        decisions: Callable[[Attributes], Decisions],
        *,
        selection: WriteMatcher,
    ) -> None:
        self._env = env
        self._client = client
        self._stored = cache.resource(f'/registry/{CONFIGURATION_GROUP}/{self.configured_by.lower()}s/')
        self.configuration = None if self.configured_by in selection.static else self._stored
        self._selection = selection
        self._decisions = decisions

    def hooks(self, a: Attributes) -> Iterator[Hook]:
        """The webhooks from files and then those of the API, unless the write is exempt from them."""
        found = [] if exempt(a, static=True) else [*self._selection.static.get(self.configured_by, {}).values()]
        found += [] if exempt(a) else [entry.obj for entry in self._stored.select(self._stored.prefix)]
        return (Hook(spec, obj['metadata']['name']) for obj in found for spec in obj.get('webhooks') or ())

    def matches(self, a: Attributes) -> bool:
        return any(self._selection.chosen(h.spec.get('rules'), a, h.spec.get('matchPolicy')) for h in self.hooks(a))

    async def wanted(self, hook: Hook, a: Attributes) -> Kind | None:
        """The version in which the webhook's rules and selectors match the write, or None. Raises InternalError."""
        wanted = self._selection.chosen(hook.spec.get('rules'), a, hook.spec.get('matchPolicy'))
        if wanted is None:
            return None
        await self._selection.await_namespace(a)
        try:
            return wanted if self._selection.selected(a, hook.spec) else None
        except SelectorError as e:
            raise InternalError(f'failed calling webhook "{hook.name}": {e}') from None

    async def holds(self, hook: Hook, seen: Attributes, decisions: Decisions) -> bool:
        """Whether the match conditions are true. Raises Forbidden if one fails, unless that is ignored."""
        conditions = hook.spec.get('matchConditions')
        if not conditions:
            return True

        def evaluate() -> bool:
            return Scope(condition_names(seen), decisions, seen.kind.strategy.gates).holds(conditions)

        try:
            return await decisions.during(evaluate)
        except CelError as e:
            why = e.unless_ignored(may_fail=hook.may_fail)
            if not why:
                return False
            raise Forbidden.on(seen.request_kind.resource, seen.review_name, why) from None

    async def call(self, hook: Hook, a: Attributes, *, mutating: bool) -> Response:
        """Call a webhook, and return its response if it allows the write. Raises CallFailed, Denied."""
        request = {'uid': self._env.new_uid(), **cel_request(a), 'object': a.obj, 'oldObject': a.old}
        response = await self._client.call(hook.spec, request, a.load, mutating=mutating)
        for text in response.warnings:
            a.warn(text)
        for key, value in response.audit_annotations.items():
            a.annotate(f'{hook.name}/{key}', value)
        if not response.allowed:
            raise denial(hook.name, response)
        return response

    def fail_open(self, hook: Hook, a: Attributes, place: str, why: CallFailed) -> None:
        """Record that a call failed. Raises InternalError unless the webhook's failurePolicy is Ignore."""
        if not hook.may_fail:
            raise InternalError(f'failed calling webhook "{hook.name}": {why}') from None
        log.warning('webhook failed and was passed over', webhook=hook.name, err=str(why))
        a.annotate(f'failed-open.{self.kind}.webhook.admission.k8s.io/{place}', hook.name)


class MutatingWebhooks(_Webhooks):
    name = 'MutatingAdmissionWebhook'
    configured_by = 'MutatingWebhookConfiguration'
    kind = 'mutation'

    def __init__(
        self,
        cache: Cache,
        env: Env,
        client: WebhookClient,
        decisions: Callable[[Attributes], Decisions],
        *,
        selection: WriteMatcher,
        conform: SchemaConformer,
    ) -> None:
        super().__init__(cache, env, client, decisions, selection=selection)
        self._conform = conform

    async def mutate(self, a: Attributes) -> None:
        if a.reinvocation is not None:
            a.reinvocation.enter(self.name, a.obj)
        decisions = self._decisions(a)
        for index, hook in enumerate(self.hooks(a)):
            wanted = await self.wanted(hook, a)
            if wanted is None:
                continue
            state = mutation.begin(a)
            key = hook.configuration, hook.name
            is_due = state.is_due(self.name, key)
            if not is_due and not hook.spec.get('matchConditions'):
                continue
            seen = await seen_as(a, wanted)
            # The second pass evaluates the conditions of all webhooks, so one can fail on the patched object.
            if await self.holds(hook, seen, decisions) and is_due:
                if await self._run(hook, a, seen, f'round_{state.round}_index_{index}'):
                    state.note_change(self.name)
                state.note_call(self.name, key, hook.spec)
        mutation.end(a, self.name, self._conform)

    async def _run(self, hook: Hook, a: Attributes, seen: Attributes, place: str) -> bool:
        """Call the webhook and apply its patch. Returns whether the object changed."""
        changed = False
        about = {'configuration': hook.configuration, 'webhook': hook.name}
        try:
            response = await self.call(hook, seen, mutating=True)
            a.load.is_heavy |= is_heavy(response.patch)
            run = partial(self._client.worker.run, a.load)
            operations = await run(_operations, hook, seen, response)
            if operations:
                obj = await run(lambda: mutation.decoded(seen, _patched(seen.obj or {}, operations), self._conform))
                changed = mutation.is_changed(a, seen, obj)
                patch = {**about, 'patch': [dict(sorted(o.items())) for o in operations], 'patchType': 'JSONPatch'}
                a.annotate(f'{PATCH_ANNOTATION}{place}', with_go_escapes(orjson.dumps(patch)).decode())
                await mutation.adopt(a, seen, obj, self._client.worker)
        except CallFailed as e:
            self.fail_open(hook, a, place, e)
        finally:
            a.annotate(
                f'mutation.webhook.admission.k8s.io/{place}', orjson.dumps({**about, 'mutated': changed}).decode()
            )
        return changed


def _operations(hook: Hook, a: Attributes, response: Response) -> list[Obj]:
    """The JSON patch of a response. Raises CallFailed, or InternalError for what no failurePolicy ignores."""
    try:
        operations = operations_of(response)
    except ValueError as e:
        if a.kind.strategy.gates.is_enabled(ungated.UNDECODABLE_PATCH_FAILS_CALL):
            raise CallFailed(f'received undecodable patch in webhook response: {e}') from None
        raise InternalError(str(e)) from None
    if operations and a.obj is None:
        why = 'attempted to modify the object, which is not supported for this operation'
        raise InternalError(f'admission webhook "{hook.name}" {why}')
    if operations and response.patch_type != 'JSONPatch':
        raise CallFailed(f'unsupported patch type "{response.patch_type}"')
    return operations


def _patched(obj: Obj, operations: list[Obj]) -> Obj:
    try:
        return patches.json_patch(obj, operations)
    except patches.PatchError as e:
        raise InternalError(e.detail) from None


class ValidatingWebhooks(_Webhooks):
    name = 'ValidatingAdmissionWebhook'
    configured_by = 'ValidatingWebhookConfiguration'
    kind = 'validating'

    async def validate(self, a: Attributes) -> None:
        decisions = self._decisions(a)
        matching = []
        for hook in self.hooks(a):
            wanted = await self.wanted(hook, a)
            if wanted is not None:
                seen = await seen_as(a, wanted)
                if await self.holds(hook, seen, decisions):
                    matching.append((hook, seen))
        calls = [self._run(hook, seen, index) for index, (hook, seen) in enumerate(matching)]
        for outcome in await asyncio.gather(*calls, return_exceptions=True) if calls else ():
            if isinstance(outcome, BaseException):
                raise outcome

    async def _run(self, hook: Hook, seen: Attributes, index: int) -> None:
        """Call a webhook. Unlike that of a mutating one, its `index` counts only those that match the write."""
        try:
            await self.call(hook, seen, mutating=False)
        except CallFailed as e:
            self.fail_open(hook, seen, f'round_0_index_{index}', e)
