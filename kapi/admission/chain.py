"""The admission chain: every plugin that handles the operation mutates, in order; then every one validates.

A plugin declares its resources and operations, and is called only for those. It defines `mutate`, `validate` or
both. The order is policy, so it is written down in `plugins/__init__.py`. Source: apiserver pkg/admission/chain.go.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

import structlog

from kapi.admission.reinvocation import Reinvocation
from kapi.authn.user import User
from kapi.errors import Forbidden
from kapi.memo import Memo
from kapi.registry.kind import Kind
from kapi.registry.options import DeleteOptions, WriteOptions, admission_options
from kapi.storage.base import StorageError
from kapi.storage.cache import Cache
from kapi.storage.resource import ResourceCache
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

log = structlog.get_logger('kapi.admission')
Operation = Literal['CREATE', 'UPDATE', 'DELETE', 'CONNECT']
OPERATIONS: tuple[Operation, ...] = ('CREATE', 'UPDATE', 'DELETE', 'CONNECT')
Phase = Literal['mutate', 'validate']
Concern = Literal['always', 'if configured', 'never']
Effect = Literal['none', 'refusal', 'change']
_CONTROL = re.compile('[\x00-\x1f\x7f-\x9f]')


@dataclass(slots=True)
class Attributes:
    """One write as admission sees it. `obj` may be changed in place by `mutate`; None for a deletion."""

    operation: Operation
    kind: Kind
    namespace: str
    name: str
    obj: Obj | None
    old: Obj | None
    user: User
    subresource: str = ''
    shown: Resource | None = None
    """The type of the request's body, if that differs from `kind`: a Scale or an Eviction."""
    requested: Kind | None = None
    """The version that the client used, if `kind` is another version of the same resource."""
    dry_run: bool = False
    request_options: WriteOptions | DeleteOptions | None = None
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    """Annotations for the audit log."""
    undo: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    """Callbacks that run if the write fails after admission, for example to release a quota reservation."""
    needs_defaults: bool = False
    """Whether a plugin may have added fields that are not yet defaulted or normalised."""
    sent_name: str | None = None
    """The name in the request, if it may differ from the object's. A deletecollection and a generateName send none."""
    reinvocation: Reinvocation | None = None
    """It is set once a mutating webhook or policy has matched the write."""
    is_patched: bool = False
    """Whether a webhook or policy has patched the object."""
    named_in_url: bool = True
    """False for a POST of a new object; true also for a PUT or an apply that creates one."""

    @property
    def is_last_pass(self) -> bool:
        """Whether mutating admission will not run again. Only a plugin that `mutates_last` can know."""
        return self.reinvocation is None or not self.reinvocation.is_pending

    @property
    def review_name(self) -> str:
        """The name that admission decides by. A create without one gets the object's, once that has one."""
        if self.sent_name is None or (not self.sent_name and self.operation == 'CREATE'):
            return self.name
        return self.sent_name

    @property
    def review_namespace(self) -> str:
        """The namespace that webhooks and policies get. That of a Namespace is its name in the request."""
        if not self.is_for('', 'namespaces', self.subresource):
            return self.namespace
        return self.name if self.sent_name is None else self.sent_name

    def warn(self, text: str) -> None:
        """Add the warning of a webhook or policy, unless it has a character that a header cannot carry."""
        if not _CONTROL.search(text):
            self.warnings.append(text)

    def annotate(self, key: str, value: str) -> None:
        """Add an audit annotation, unless its key is invalid or has a value already."""
        if not names.label_key(key):
            self.annotations.setdefault(key, value)

    async def failed(self) -> None:
        """Run the `undo` callbacks, because the write has failed."""
        while self.undo:
            undo = self.undo.pop()
            try:
                await undo()
            except StorageError as e:
                log.warning('a reservation was not given back; it ends by itself', err=str(e), name=self.name)

    @property
    def options(self) -> Obj:
        """The CreateOptions, UpdateOptions or DeleteOptions."""
        return admission_options(self.operation, self.request_options) if self.request_options else {}

    @property
    def body(self) -> Resource:
        """The group, version and kind of `obj`."""
        return self.shown or self.kind.resource

    @property
    def asked(self) -> Kind:
        """The kind that the request's URL names."""
        return self.requested or self.kind

    def forbidden(self, why: str, **details: Any) -> Forbidden:
        """The 403 error for this write. An object that has no name yet is called by its `generateName`."""
        name = self.review_name or (self.obj or {}).get('metadata', {}).get('generateName') or 'Unknown'
        return Forbidden.on(self.kind.resource, name, why, **details)

    def is_for(self, group: str, plural: str, subresource: str = '') -> bool:
        r = self.kind.resource
        return r.plural == plural and r.group == group and self.subresource == subresource


class Plugin:
    """The base class of admission plugins. A plugin is skipped in a phase that it does not define."""

    name: str
    gate = ''
    """The plugin runs only while this gate is open."""
    operations: frozenset[Operation]
    about: frozenset[tuple[str, str]] | None = None
    """The group and plural of each resource that the plugin handles; None for all."""
    subresources: frozenset[str] | None = None
    """The subresources that the plugin handles, where '' is the resource itself; None for all."""
    configuration: ResourceCache | None = None
    """The objects that configure the plugin. It is not called while the cluster has none."""
    keeps_defaults = False
    """True if the fields that `mutate` adds need no defaulting."""
    mutates_last = False
    """True if `mutate` does the work of upstream's registry, and so must follow all webhooks and policies."""

    def concerns(self, phase: Phase, a: Attributes) -> Concern:
        """Whether the plugin takes part in this phase of a write.

        The answer is cached by operation, resource and subresource, so it may depend on nothing else.
        """
        r = a.kind.resource
        if (
            getattr(type(self), phase) is getattr(Plugin, phase)
            or a.operation not in self.operations
            or (self.about is not None and (r.group, r.plural) not in self.about)
            or (self.subresources is not None and a.subresource not in self.subresources)
        ):
            return 'never'
        return 'always' if self.configuration is None else 'if configured'

    def may_change(self, a: Attributes) -> bool:
        """Whether `mutate` may change the object of this update. Returning False saves a copy of the object."""
        return True

    def may_refuse(self, a: Attributes) -> bool:
        """Whether `mutate` must see this update although it changes nothing. The object may then lack its defaults."""
        return False

    async def mutate(self, a: Attributes) -> None:
        """Change `a.obj` in place. Raises Forbidden, Invalid, NotFound."""

    async def validate(self, a: Attributes) -> None:
        """Raise an error to refuse the write. This never changes `a.obj`."""


class Reviewer(Plugin):
    """The base class of the plugins that run webhooks or policies."""

    keeps_defaults = True  # `mutation.adopt` fills them in after each patch

    def matches(self, a: Attributes) -> bool:
        """Whether the rules of one of its webhooks or policies match the write, whatever its selectors say."""
        raise NotImplementedError

    def may_change(self, a: Attributes) -> bool:
        return self.matches(a)


async def look_up(cache: Cache, key: str) -> Obj | None:
    """Find a stored object, even one that another API server created a moment ago."""
    entry = cache.peek(key)
    if entry is None:
        await cache.fresh()
        entry = cache.peek(key)
    return entry.obj if entry is not None else None


Steps = list[tuple[Plugin, ResourceCache | None]]
"""Plugins in order, each with the resource whose absence skips it."""


class Chain:
    """Runs the admission plugins in order."""

    def __init__(self, plugins: Sequence[Plugin]) -> None:
        self._plugins = plugins
        self._reviewers = [(p, p.configuration) for p in plugins if isinstance(p, Reviewer)]
        self._known = Memo[tuple[str, ...], Steps]()

    def _steps(self, phase: Phase, a: Attributes) -> Steps:
        r = a.kind.resource
        key = phase, a.operation, r.group, r.plural, a.subresource
        steps = self._known.get(key)
        if steps is None:
            steps = self._known.keep(key, [])
            for plugin in self._plugins:
                concern = plugin.concerns(phase, a)
                if concern != 'never':
                    steps.append((plugin, None if concern == 'always' else plugin.configuration))
            if phase == 'mutate':
                steps.sort(key=lambda step: step[0].mutates_last)
        return steps

    def is_reviewed(self, a: Attributes) -> bool:
        """Whether a webhook or policy may see the write. If not, steps that only they could notice are left out."""
        for plugin, needed in self._reviewers:  # noqa: SIM110 — every deletion and binding would pay for a generator
            if (needed is None or needed.entries) and plugin.matches(a):
                return True
        return False

    def effect(self, a: Attributes) -> Effect:
        """The most that `mutate` may do to an update."""
        effect: Effect = 'none'
        for plugin, needed in self._steps('mutate', a):  # a generator would cost 1 % of a patch
            if needed is None or needed.entries:
                if plugin.may_change(a):
                    return 'change'
                if plugin.may_refuse(a):
                    effect = 'refusal'
        return effect

    async def mutate(self, a: Attributes) -> None:
        for plugin, needed in self._steps('mutate', a):
            if needed is None or needed.entries:
                await plugin.mutate(a)
                if not plugin.keeps_defaults:
                    a.needs_defaults = True
        if a.reinvocation is not None and a.reinvocation.is_pending:
            a.reinvocation.begin_second_pass()
            await self.mutate(a)

    async def validate(self, a: Attributes) -> None:
        try:
            for plugin, needed in self._steps('validate', a):
                if needed is None or needed.entries:
                    await plugin.validate(a)
        except BaseException:
            await a.failed()
            raise
