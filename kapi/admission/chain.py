"""The admission chain: every plugin that handles the operation mutates, in order; then every one validates.

A plugin declares its resources and operations, and is called only for those. It defines `mutate`, `validate` or
both. The order is policy, so it is written down in `plugins/__init__.py`. Source: apiserver pkg/admission/chain.go.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

import structlog

from kapi.admission.reinvocation import Reinvocation
from kapi.authn.user import User
from kapi.errors import Forbidden
from kapi.memo import BoundedCache
from kapi.registry.kind import Kind
from kapi.registry.options import DeleteOptions, WriteOptions, admission_options
from kapi.registry.strategy import FieldPath
from kapi.storage.base import StorageError
from kapi.storage.cache import Cache
from kapi.storage.resource import ResourceCache
from kapi.worker import Load
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

log = structlog.get_logger('kapi.admission')
Operation = Literal['CREATE', 'UPDATE', 'DELETE', 'CONNECT']
OPERATIONS: tuple[Operation, ...] = ('CREATE', 'UPDATE', 'DELETE', 'CONNECT')
Phase = Literal['mutate', 'validate']
Handling = Literal['always', 'if configured', 'never']
"""When a plugin is called. 'if configured' means only while the cluster has an object of its `configuration`."""
MutationEffect = Literal['none', 'refusal', 'change']
"""The most that mutating admission may do to an update: nothing, refuse it, or change its object."""
FindKind = Callable[[str, str, str], Kind | None]
"""Finds the served kind of a group, version and kind name."""
_CONTROL_CHARACTER = re.compile('[\x00-\x1f\x7f-\x9f]')


@dataclass(slots=True)
class Attributes:
    """One write as admission sees it. `mutate` may change `obj` in place. For a deletion, `obj` is None."""

    operation: Operation
    kind: Kind
    namespace: str
    name: str
    obj: Obj | None
    old: Obj | None
    user: User
    subresource: str = ''
    subresource_type: Resource | None = None
    """The type of the request's body, if that differs from `kind`: a Scale or an Eviction."""
    converted_from: Kind | None = None
    """The kind that the client used, if `kind` is another version of the same resource."""
    dry_run: bool = False
    request_options: WriteOptions | DeleteOptions | None = None
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    """Annotations for the audit log."""
    rollbacks: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    """Callbacks that run if the write fails after admission, for example to release a quota reservation."""
    needs_defaults: bool = False
    """Whether a plugin may have added fields that are not yet defaulted or normalised."""
    request_name: str | None = None
    """The name in the request, if it may differ from the object's. A deletecollection and a generateName send none."""
    reinvocation: Reinvocation | None = None
    """The state of reinvocation. It is set once a mutating webhook or policy has matched the write."""
    is_patched: bool = False
    """Whether a webhook or policy has patched the object."""
    empties: Sequence[FieldPath] = ()
    """See `Write.empties`."""
    load: Load = field(default_factory=Load)
    named_in_url: bool = True
    """False for a POST of a new object; true also for a PUT or an apply that creates one."""

    @property
    def is_last_pass(self) -> bool:
        """Whether mutating admission will not run again. Only a plugin that `mutates_last` can know."""
        return self.reinvocation is None or not self.reinvocation.is_pending

    @property
    def review_name(self) -> str:
        """The name in an AdmissionReview. A create without one gets the object's, once that has one."""
        if self.request_name is None or (not self.request_name and self.operation == 'CREATE'):
            return self.name
        return self.request_name

    @property
    def review_namespace(self) -> str:
        """The namespace in an AdmissionReview. That of a Namespace is its name in the request."""
        if not self.is_for('', 'namespaces', self.subresource):
            return self.namespace
        return self.name if self.request_name is None else self.request_name

    def warn(self, text: str) -> None:
        """Add the warning of a webhook or policy, unless it has a character that a header cannot carry."""
        if not _CONTROL_CHARACTER.search(text):
            self.warnings.append(text)

    def annotate(self, key: str, value: str) -> None:
        """Add an audit annotation, unless its key is invalid or has a value already."""
        if not names.label_key(key):
            self.annotations.setdefault(key, value)

    async def roll_back(self) -> None:
        """Run the `rollbacks` in reverse order, because the write has failed."""
        while self.rollbacks:
            rollback = self.rollbacks.pop()
            try:
                await rollback()
            except StorageError as e:
                log.warning('a reservation was not given back; it ends by itself', err=str(e), name=self.name)

    @property
    def options(self) -> Obj:
        """The CreateOptions, UpdateOptions or DeleteOptions."""
        return admission_options(self.operation, self.request_options) if self.request_options else {}

    @property
    def object_type(self) -> Resource:
        """The group, version and kind of `obj`."""
        return self.subresource_type or self.kind.resource

    @property
    def request_kind(self) -> Kind:
        """The kind that the request's URL names, as `requestKind` in an AdmissionReview."""
        return self.converted_from or self.kind

    def forbidden(self, why: str, **details: Any) -> Forbidden:
        """The 403 error for this write. An object that has no name yet is called by its `generateName`."""
        name = self.review_name or (self.obj or {}).get('metadata', {}).get('generateName') or 'Unknown'
        return Forbidden.on(self.kind.resource, name, why, **details)

    def is_for(self, group: str, plural: str, subresource: str = '') -> bool:
        """Whether the write is to exactly this resource and subresource."""
        r = self.kind.resource
        return r.plural == plural and r.group == group and self.subresource == subresource


class Plugin:
    """The base class of admission plugins. A plugin is skipped in a phase that it does not define."""

    name: str
    gate = ''
    """The plugin runs only while this feature gate is enabled."""
    operations: frozenset[Operation]
    resources: frozenset[tuple[str, str]] | None = None
    """The group and plural of each resource that the plugin handles; None for all."""
    subresources: frozenset[str] | None = None
    """The subresources that the plugin handles, where '' is the resource itself; None for all."""
    configuration: ResourceCache | None = None
    """The objects that configure the plugin, such as LimitRanges. It is not called while the cluster has none."""
    keeps_defaults = False
    """True if the fields that `mutate` adds need no defaulting."""
    mutates_last = False
    """True if `mutate` does the work of upstream's registry, and so must follow all webhooks and policies."""

    def handles(self, phase: Phase, a: Attributes) -> Handling:
        """Whether the plugin is called in this phase of a write.

        The result is cached by operation, resource and subresource, so it may depend on nothing else.
        """
        r = a.kind.resource
        if (
            getattr(type(self), phase) is getattr(Plugin, phase)
            or a.operation not in self.operations
            or (self.resources is not None and (r.group, r.plural) not in self.resources)
            or (self.subresources is not None and a.subresource not in self.subresources)
        ):
            return 'never'
        return 'always' if self.configuration is None else 'if configured'

    def may_change(self, a: Attributes) -> bool:
        """Whether `mutate` may change the object of this update. Returning False saves a copy of the object."""
        return True

    def may_refuse(self, a: Attributes) -> bool:
        """Whether `mutate` may refuse this update, and so must be called although it changes nothing.

        The object may then lack its defaults.
        """
        return False

    async def mutate(self, a: Attributes) -> None:
        """Change `a.obj` in place. Raises Forbidden, Invalid, NotFound."""

    async def validate(self, a: Attributes) -> None:
        """Raise an error to refuse the write. This never changes `a.obj`."""


class DynamicPlugin(Plugin):
    """The base class of dynamic admission: the plugins that run webhooks or admission policies."""

    keeps_defaults = True  # `mutation.adopt` fills them in after each patch

    def matches(self, a: Attributes) -> bool:
        """Whether the rules of one of its webhooks or policies match the write, whatever its selectors say."""
        raise NotImplementedError

    def may_change(self, a: Attributes) -> bool:
        return self.matches(a)


async def look_up(cache: Cache, key: str) -> Obj | None:
    """Get an object from the watch cache, even one that another API server created a moment ago.

    Only a miss waits for the cache to catch up with the store.
    """
    entry = cache.peek(key)
    if entry is None:
        await cache.fresh()
        entry = cache.peek(key)
    return entry.obj if entry is not None else None


async def namespace_of_write(cache: Cache, a: Attributes) -> Obj | None:
    """The namespace that a write goes into. The object may be newer than the cache, and so may its namespace."""
    return await look_up(cache, f'/registry/namespaces/{a.namespace}') if a.namespace else None


PluginCalls = list[tuple[Plugin, ResourceCache | None]]
"""Plugins in order, each with the configuration without which it is skipped; None if it is always called."""


class AdmissionChain:
    """Runs the admission plugins in order."""

    def __init__(self, plugins: Sequence[Plugin]) -> None:
        self._plugins = plugins
        self._dynamic_plugins = [(p, p.configuration) for p in plugins if isinstance(p, DynamicPlugin)]
        self._cached_calls = BoundedCache[tuple[str, ...], PluginCalls]()

    def _calls(self, phase: Phase, a: Attributes) -> PluginCalls:
        """The plugins that handle this phase of a write, in the order in which they are called."""
        r = a.kind.resource
        key = phase, a.operation, r.group, r.plural, a.subresource
        calls = self._cached_calls.get(key)
        if calls is None:
            calls = self._cached_calls.keep(key, [])
            for plugin in self._plugins:
                handling = plugin.handles(phase, a)
                if handling != 'never':
                    calls.append((plugin, None if handling == 'always' else plugin.configuration))
            if phase == 'mutate':
                calls.sort(key=lambda call: call[0].mutates_last)
        return calls

    def matches_dynamic_plugin(self, a: Attributes) -> bool:
        """Whether a webhook or policy may see the write. If not, steps that only they could notice are left out."""
        for plugin, configuration in self._dynamic_plugins:  # every deletion and binding would pay for a generator
            if (configuration is None or configuration.entries) and plugin.matches(a):
                return True
        return False

    def mutation_effect(self, a: Attributes) -> MutationEffect:
        """The most that `mutate` may do to an update."""
        effect: MutationEffect = 'none'
        for plugin, configuration in self._calls('mutate', a):  # a generator would cost 1 % of a patch
            if configuration is None or configuration.entries:
                if plugin.may_change(a):
                    return 'change'
                if plugin.may_refuse(a):
                    effect = 'refusal'
        return effect

    async def mutate(self, a: Attributes) -> None:
        """Run the mutating plugins, and once more if a webhook or policy has caused a reinvocation."""
        for plugin, configuration in self._calls('mutate', a):
            if configuration is None or configuration.entries:
                await plugin.mutate(a)
                if not plugin.keeps_defaults:
                    a.needs_defaults = True
        if a.reinvocation is not None and a.reinvocation.is_pending:
            a.reinvocation.begin_second_pass()
            await self.mutate(a)

    async def validate(self, a: Attributes) -> None:
        """Run the validating plugins. If one raises, roll back what earlier ones have reserved."""
        try:
            for plugin, configuration in self._calls('validate', a):
                if configuration is None or configuration.entries:
                    await plugin.validate(a)
        except BaseException:
            await a.roll_back()
            raise
