"""The generic registry: create, update and delete as every kind does them, with their 409 conflicts.

A write takes upstream's steps in upstream's order:

1. The object as the client sent it gets its defaults and its managed fields.
2. Mutating admission runs, twice if a webhook or policy changes the object (`kapi.admission.reinvocation`).
3. The namespace and the resourceVersion are checked. What the request may not write is dropped, such as the status.
4. The server sets its own fields: a new object's name and uid, the kind's `prepare`, the generation.
5. The object is validated, gets its addresses, and passes validating admission.
6. A patched custom resource is pruned, and the object is stored.

An update that no plugin may change takes step 1 after step 3. The result is the same, and dropped parts cost nothing.
Updates run that inside the store's optimistic loop, so all of it is repeatable.
Source: apiserver pkg/registry/generic/registry/store.go, pkg/registry/rest/{create,update,delete}.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import Protocol

import orjson

from kapi.admission.chain import Attributes, Chain, Operation
from kapi.errors import AlreadyExists, Conflict, Forbidden, InvalidObject, NotFound
from kapi.registry import builtins, deletion, metadata
from kapi.registry.catalog import Catalog, key_prefix
from kapi.registry.encoding import encoded, rehearsed, unless_same
from kapi.registry.kind import Kind
from kapi.registry.normal import Conform, dropped, normalise
from kapi.registry.options import DeleteOptions
from kapi.registry.ownership import Ownership
from kapi.registry.strategy import Invalid
from kapi.registry.wording import worded
from kapi.registry.write import Write
from kapi.storage.base import KeyExists, KeyMissing, RevisionConflict, StorageUnavailable, Versioned
from kapi.storage.cache import Cache
from kapi.storage.codec import clone, copies, decode, encode
from kapi.storage.entries import Entry
from kcore.env import Env
from kcore.meta.fields import differ_only_in_time
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.schema import Node

Transform = Callable[[Obj], Awaitable[Obj]]
"""Turns a draft of the stored object (see `Rules.draft`) into the wanted one. It may run several times."""

GENERATE_ATTEMPTS_MAX = 8
"""How many names are tried for a `generateName` before the answer is 409."""
DELETE_ATTEMPTS_MAX = 20
"""The attempts to delete an object that keeps changing, before the answer is 409."""


class Hooks(Protocol):
    """The steps that a kind runs against the store around a write, such as allocating a Service's addresses."""

    def complete(self, new: Obj, old: Obj | None) -> None:
        """Fill in the fields that depend on the server's settings. Raises InvalidObject."""

    async def claim(self, new: Obj, old: Obj | None, *, dry_run: bool) -> list[str]:
        """Allocate what the object needs, such as addresses.

        Returns the newly reserved keys, to release if the write fails.
        """

    async def release(self, keys: list[str]) -> None: ...

    def held(self, obj: Obj) -> list[str]:
        """The keys of the reservations that a stored object holds."""


class _Finished(Exception):
    """Raised when an update has removed the last thing that a deletion waited for."""

    def __init__(self, current: Versioned, result: Obj) -> None:
        super().__init__('finished')
        self.current = current
        self.result = result


class _Moved(Exception):
    """Raised when the object changed between the decision to remove it and the removal."""


class Registry:
    """Carries out the writes of all kinds, over one watch cache."""

    def __init__(
        self,
        cache: Cache,
        env: Env,
        admission: Chain,
        node_of: Callable[[Resource], Node],
        catalog: Catalog,
        *,
        conform: Conform,
    ) -> None:
        self.cache = cache
        self.env = env
        self.admission = admission
        self.gates = catalog.gates
        self.ownership = Ownership(env, node_of, catalog)
        self._conform = conform
        self._validating = asyncio.Lock()
        self.hooks: dict[str, Hooks] = {}
        """The hooks of each resource that has any, by its qualified name."""
        self.ttl_s: dict[str, int] = {}
        """The time to live of objects, by qualified resource name. Events have one."""

    def key(self, kind: Kind, namespace: str, name: str) -> str:
        prefix = key_prefix(kind.storage or kind.resource)
        return f'{prefix}{namespace}/{name}' if kind.resource.namespaced else prefix + name

    # — read —

    async def get(self, kind: Kind, namespace: str, name: str, *, any_version: bool = False) -> Entry:
        """Read one object, linearizably unless `any_version` is set. Raises NotFound."""
        if not any_version:
            await self.cache.fresh()
        entry = self.cache.peek(self.key(kind, namespace, name))
        if entry is None:
            raise NotFound.of(kind.resource, name)
        return await _converted(kind, entry)

    async def _decoded(self, kind: Kind, current: Versioned) -> Obj:
        """Decode a stored value into a private, mutable object in the version of `kind`."""
        if kind.conversion is None:
            return decode(current.value, current.rv)
        obj: Obj = orjson.loads((await _converted(kind, self.cache.entry_of(current))).raw)
        return obj

    # — create —

    async def create(self, kind: Kind, namespace: str, obj: Obj, write: Write) -> Entry:
        """Store a new object, changing `obj` in place.

        Raises AlreadyExists, InvalidObject, and what admission raises.
        """
        kind = kind.under(self.gates)
        metadata.wipe(metadata.place(kind, obj, namespace))
        kind.strategy.default(obj)
        self.ownership.record(kind, obj, None, write)
        attributes = _attributes('CREATE', kind, namespace, write, obj=obj, old=None)
        attributes.named_in_url = write.replaces
        metadata.drop_repeated_owners(obj, write.warnings)
        await _mutate(self.admission, attributes, obj, write)
        if attributes.needs_defaults:
            kind.strategy.default(obj)
        if attributes.is_patched:
            metadata.place(kind, obj, namespace)
            _refuse(kind, obj, metadata.wrong_kind(kind, obj))
        if kind.has_status and not kind.strategy.status_on_create:
            obj.pop('status', None)
        attributes.sent_name = attributes.name
        base = obj['metadata'].get('generateName')
        if obj['metadata'].get('name') or not base:
            return await self._create_once(attributes, obj, write)
        for attempt, named in enumerate(copies(obj), 1):
            named['metadata']['name'] = metadata.generated_name(base, self.env.rng)
            attributes.obj = named
            try:
                return await self._create_once(attributes, named, write)
            except AlreadyExists:
                if attempt == GENERATE_ATTEMPTS_MAX:
                    raise
        raise AssertionError('unreachable')

    async def _create_once(self, attributes: Attributes, obj: Obj, write: Write) -> Entry:
        kind = attributes.kind
        namespace = attributes.namespace
        strategy = attributes.kind.strategy
        metadata.stamp_new(obj, self.env.new_uid(), self.env.clock.wall())
        write.warnings += strategy.adapt(obj, None)
        strategy.prepare(obj, None)
        is_as_decoded = write.asked is not None and write.asked.alias is None and not attributes.needs_defaults
        if not (is_as_decoded and strategy.keeps_normal_form):
            normalise(kind, obj)
        if strategy.generation:
            obj['metadata']['generation'] = 1
        errors = chain(metadata.validate_new(kind, obj), write.in_view(strategy.validate(obj, None), obj, None))
        broken = await self._off_loop(errors) if strategy.is_slow_to_validate(obj) else list(errors)
        hooks = self.hooks.get(kind.resource.qualified)
        _complete(hooks, kind, obj, None, broken)
        _refuse(kind, obj, metadata.unsafe_names(obj['metadata']))
        name = attributes.name = obj['metadata']['name']
        key = self.key(kind, namespace, name)
        claimed = await hooks.claim(obj, None, dry_run=write.options.dry_run) if hooks else []
        try:
            write.warnings.extend(strategy.warnings(obj, None))
            await self.admission.validate(attributes)
            strategy.default_stored(obj)
            if attributes.is_patched:
                obj = self._pruned(kind, obj)
            if write.options.dry_run:
                if self.cache.peek(key) is not None:
                    raise KeyExists(key)
                return await _converted(kind, Entry(key, await rehearsed(kind, obj, 'resourceVersion'), 0))
            metadata.check_no_version(obj['metadata'])
            value = await encoded(kind, obj, write)
            stored = await self.cache.create(key, value, ttl_s=self.ttl_s.get(kind.resource.qualified, 0))
        except BaseException as e:
            await attributes.failed()
            if hooks and claimed:
                await hooks.release(claimed)
            if isinstance(e, KeyExists):
                other = self.cache.peek(key)
                deleting = other is not None and bool(other.glance()['metadata'].get('deletionTimestamp'))
                generated = bool(obj['metadata'].get('generateName'))
                raise AlreadyExists.of(kind.resource, name, deleting=deleting, generated=generated) from e
            raise
        return await _converted(kind, self.cache.entry_of(stored))

    def _pruned(self, kind: Kind, obj: Obj) -> Obj:
        """A patched object without unknown fields. A built-in one has lost them when the patch was decoded."""
        if kind.conversion is None:
            return obj
        pruned = self._conform(kind.resource, clone(obj), 'Ignore')[0]
        if kind.conversion.storage_version == kind.resource.api_version:
            return pruned
        return obj | {'metadata': pruned['metadata']}  # the storage version's schema prunes the rest

    # — update —

    async def update(self, kind: Kind, namespace: str, name: str, transform: Transform, write: Write) -> Entry:
        """Change the stored object by `transform`.

        Raises NotFound, Conflict, InvalidObject, and the errors of `transform` and admission.
        """
        key = self.key(kind, namespace, name)
        kind = kind.under(self.gates)
        hooks = self.hooks.get(kind.resource.qualified) if not write.subresource else None
        while True:
            claims: list[str] = []
            before: list[str] = []

            async def change(current: Versioned) -> bytes:
                old = await self._decoded(kind, current)
                new = await transform(old if write.replaces else write.rules.draft(old))
                new, attributes = await self._updated(kind, (namespace, name), new, old, write)
                finished = deletion.finished(kind, new)
                if hooks and not finished:
                    claims.extend(await hooks.claim(new, old, dry_run=write.options.dry_run))  # noqa: B023
                    before[:] = hooks.held(old)  # noqa: B023
                if not write.admitted:
                    await self.admission.validate(attributes)
                elif write.review is not None:
                    await write.review(new, old)
                if attributes.is_patched:
                    new = self._pruned(kind, new)
                if finished:
                    raise _Finished(current, new)
                if write.options.dry_run:
                    return await rehearsed(kind, new, 'selfLink')
                return unless_same(await encoded(kind, new, write), current.value, new, old)

            try:
                entry = await self._store_update(key, change, kind, write)
            except _Finished as done:
                removed = await self._remove(kind, key, done, write)
                if removed is not None:
                    return removed
                continue
            except BaseException as e:
                if hooks and claims:
                    await hooks.release(claims)
                if isinstance(e, KeyMissing):
                    raise NotFound.of(kind.resource, name) from e
                if isinstance(e, RevisionConflict):
                    raise Conflict.of(kind.resource, name, 'the object kept changing; please try again') from e
                raise
            if hooks and not write.options.dry_run:
                # What was given up, and what an attempt that lost its race had reserved.
                kept = set(hooks.held(served(entry)))
                await hooks.release([k for k in dict.fromkeys([*before, *claims]) if k not in kept])
            return entry

    async def _store_update(
        self, key: str, change: Callable[[Versioned], Awaitable[bytes]], kind: Kind, write: Write
    ) -> Entry:
        if write.options.dry_run:
            current = await self.cache.get(key)
            return await _converted(kind, Entry(key, await change(current), current.rv))
        ttl_s = self.ttl_s.get(kind.resource.qualified, 0)
        stored = await self.cache.update(key, change, ttl_s=ttl_s)
        return await _converted(kind, self.cache.entry_of(stored))

    async def _updated(
        self, kind: Kind, place: tuple[str, str], new: Obj, old: Obj, write: Write
    ) -> tuple[Obj, Attributes]:
        """Mutate and validate an update at `place` (namespace, name). Returns the object and its attributes."""
        namespace, name = place
        metadata.place(kind, new, namespace)
        metadata.check_name(new, name)
        attributes = _attributes('UPDATE', kind, namespace, write, obj=new, old=old)
        effect = 'none' if write.admitted else self.admission.effect(attributes)
        if effect == 'change':
            new = await self._mutated(attributes, new, old, write)
        elif effect == 'refusal':
            await self.admission.mutate(attributes)
        metadata.check_version(kind, new, old)
        if attributes.is_patched:
            metadata.place(kind, new, namespace).setdefault('name', '')
        metadata.carry_over(new, old)
        sent = new
        new = attributes.obj = write.rules.shape(kind, new, old)
        strategy = kind.strategy
        write.rules.default(kind, new, old)
        if attributes.is_patched:
            _refuse(kind, new, metadata.wrong_kind(kind, new))
        if effect != 'change':
            self.ownership.record(kind, new, old, write, sent)
            metadata.drop_repeated_owners(
                new, write.warnings, metadata.AFTER_ADMISSION if write.options.patches else ''
            )
        rules = builtins.rules_for(new, old, write)
        write.warnings += strategy.adapt(new, old)
        broken = list(metadata.validate_change(kind, new, old))
        if write.subresource:
            strategy.stamp_status(new, old, self.env.clock.wall)
        errors = write.in_view(rules.check(kind, new, old), new, old)
        is_slow = not write.subresource and strategy.is_slow_to_validate(new)
        broken += await self._off_loop(errors) if is_slow else errors
        emptied = dropped(new, write.empties) if write.empties and not attributes.is_patched else None
        broken += strategy.note_empty(new, old, emptied) if emptied else ()
        _complete(None if write.subresource else self.hooks.get(kind.resource.qualified), kind, new, old, broken)
        if differ_only_in_time(new, old):
            new['metadata']['managedFields'] = old['metadata']['managedFields']
        warnings = strategy.status_warnings(new) if write.subresource == 'status' else strategy.warnings(new, old)
        write.warnings[:] = dict.fromkeys([*write.warnings, *warnings])
        return new, attributes

    async def _mutated(self, attributes: Attributes, sent: Obj, old: Obj, write: Write) -> Obj:
        """Run mutating admission on the whole object of an update, including the parts that it may not write."""
        kind = attributes.kind
        new = attributes.obj = clone(sent)  # it may share parts with `old`
        kind.strategy.default_update(new, old)
        kind.strategy.default_status(new)
        if not write.options.patches:
            metadata.drop_repeated_owners(new, write.warnings)
        if not write.recorded:
            # The client becomes the manager only of what it may write.
            writable = new | {'metadata': dict(new['metadata'])}
            metadata.carry_over(writable, old)
            shaped = write.rules.shape(kind, writable, old)
            self.ownership.record(kind, shaped, old, write, writable)
            new['metadata'].pop('managedFields', None)
            if 'managedFields' in shaped['metadata']:
                new['metadata']['managedFields'] = shaped['metadata']['managedFields']
        await _mutate(self.admission, attributes, new, write)
        return new

    async def _remove(self, kind: Kind, key: str, done: _Finished, write: Write) -> Entry | None:
        """Remove an object whose deletion an update has completed; None if it has changed, and needs a new attempt."""
        value = encode(done.result)
        if write.options.dry_run:
            return Entry(key, value, done.current.rv)
        try:
            gone = await self.cache.delete(key, check=_unmoved(done.current.rv), origin=done.current)
        except _Moved:
            return None
        except KeyMissing as e:
            raise NotFound.of(kind.resource, key.rpartition('/')[2]) from e
        await self._released(kind, done.result)
        return Entry(key, value, gone.rv)

    # — delete —

    async def delete(
        self, kind: Kind, namespace: str, name: str, options: DeleteOptions, write: Write
    ) -> tuple[Entry, bool]:
        """Remove an object, or mark it for deletion.

        Returns the object and whether it is gone. Raises NotFound, Conflict, StorageUnavailable.
        """
        key = self.key(kind, namespace, name)
        kind = kind.under(self.gates)
        entry = self.cache.peek(key)
        current = entry.versioned if entry is not None else None
        refusal: Exception | None = None
        refused_rv = 0
        for _ in range(DELETE_ATTEMPTS_MAX):
            cached = current
            try:
                if current is None:
                    current = await self.cache.storage.get(key)
                if refusal is not None and current.rv == refused_rv:
                    raise refusal
                entry, gone, final = await self._delete_once(kind, key, current, options, write)
                break
            except _Moved:
                current = None
            except KeyMissing as e:
                raise NotFound.of(kind.resource, name) from e
            except StorageUnavailable:
                raise  # the deletion may have been applied, so another attempt could find nothing, or a successor
            except Exception as e:
                if cached is None:
                    raise
                refusal = e  # it holds unless the cached copy was stale
                refused_rv = cached.rv
                current = None
        else:
            raise Conflict.of(kind.resource, name, 'the object kept changing; please try again')
        if final is not None:
            await self._admit(final)
            await self._discard(entry.versioned)
        return entry, gone

    async def _delete_once(
        self, kind: Kind, key: str, current: Versioned, options: DeleteOptions, write: Write
    ) -> tuple[Entry, bool, Attributes | None]:
        """Delete this version of an object. Returns what `delete` does, and the admission that is still to pass.

        Upstream first marks a pod that has no grace period, then removes it, and runs admission before both steps.
        """
        stored_obj = decode(current.value, current.rv)
        old = stored_obj if kind.conversion is None else await self._decoded(kind, current)
        deletion.check_preconditions(kind, old, options)
        meta = old['metadata']
        why = kind.strategy.deletion_refusal(old)
        if why:
            raise Forbidden.on(kind.resource, meta['name'], why)
        marked = deletion.mark(kind, stored_obj, options, self.env.clock.wall())
        reviewed = None
        if not write.admitted and marked is not stored_obj:
            attributes = _attributes('DELETE', kind, meta.get('namespace', ''), write, obj=None, old=old)
            attributes.request_options = options
            if write.is_of_collection:
                attributes.sent_name = ''
            if self.admission.is_reviewed(attributes):
                reviewed = attributes
                if not write.is_of_collection:
                    attributes.request_options = deletion.completed(kind, old, options)
            await self._admit(attributes)
        gone = deletion.finished(kind, marked)
        # The end of a running grace period needs no write of its own, unless a webhook or policy would see it.
        is_marked = meta.get('deletionTimestamp') and not (reviewed and meta.get('deletionGracePeriodSeconds'))
        if gone and (not kind.strategy.graceful or is_marked):
            rv = current.rv
            if not options.dry_run:
                rv = (await self.cache.delete(key, check=_unmoved(rv), origin=current)).rv
                await self._released(kind, old)
            last = encode(marked) if meta.get('deletionGracePeriodSeconds') else current.value
            return await _converted(kind, Entry(key, last, rv)), True, None
        value = encode(marked)
        if options.dry_run or value == current.value:
            return await _converted(kind, Entry(key, value, current.rv)), gone, None

        async def change(now: Versioned) -> bytes:
            if now.rv != current.rv:
                raise _Moved
            return value

        stored = await self.cache.update(key, change, origin=current)
        entry = await _converted(kind, Entry(key, stored.value, stored.rv))
        if gone and reviewed is not None:
            return entry, gone, replace(reviewed, old=entry.obj, reinvocation=None)
        if gone:
            await self._discard(stored)
        return entry, gone, None

    async def _admit(self, attributes: Attributes) -> None:
        await self.admission.mutate(attributes)
        await self.admission.validate(attributes)

    async def _discard(self, marked: Versioned) -> None:
        """Remove an object that has just been marked, and has nothing to wait for."""
        with suppress(KeyMissing, _Moved):  # an update or a deletion in between has removed it
            await self.cache.delete(marked.key, check=_unmoved(marked.rv), origin=marked)

    async def _released(self, kind: Kind, obj: Obj) -> None:
        hooks = self.hooks.get(kind.resource.qualified)
        if hooks:
            await hooks.release(hooks.held(obj))

    async def _off_loop(self, errors: Iterable[Invalid]) -> list[Invalid]:
        """Run a lazy validation in a thread. Only one runs at a time: each competes with the loop for the GIL."""
        async with self._validating:
            return await self.env.disk.offload(list, errors)


async def _converted(kind: Kind, entry: Entry) -> Entry:
    """The entry converted to the version of `kind`."""
    return entry if kind.conversion is None else (await kind.conversion.served([entry]))[0]


async def _mutate(admission: Chain, attributes: Attributes, obj: Obj, write: Write) -> None:
    entries = obj['metadata'].get('managedFields')
    await admission.mutate(attributes)
    metadata.repair_admitted(obj, entries, write.warnings)


def _attributes(
    operation: Operation, kind: Kind, namespace: str, write: Write, *, obj: Obj | None, old: Obj | None
) -> Attributes:
    name = (obj or old or {}).get('metadata', {}).get('name', '')
    return Attributes(
        operation,
        kind,
        namespace,
        name,
        obj,
        old,
        write.user,
        subresource=write.subresource,
        dry_run=write.options.dry_run,
        warnings=write.warnings,
        annotations=write.annotations,
        request_options=write.options,
        requested=write.asked,
    )


def _complete(hooks: Hooks | None, kind: Kind, new: Obj, old: Obj | None, broken: list[Invalid]) -> None:
    """Let the hooks complete a validated object, or raise InvalidObject. As upstream, their errors come first."""
    if hooks and not (broken and kind.strategy.validate_for_hooks(new, old)):
        hooks.complete(new, old)
    _refuse(kind, new, broken)


def _refuse(kind: Kind, obj: Obj, broken: list[Invalid]) -> None:
    if broken:
        errors = [worded(error, kind.strategy.gates) for error in broken]
        raise InvalidObject(kind.resource.kind, kind.resource.group, obj['metadata'].get('name', ''), errors)


def served(entry: Entry) -> Obj:
    """The decoded object of an entry. This also works for the entry of a dry run, which has no version."""
    obj: Obj = entry.obj if entry.rv else orjson.loads(entry.value)
    return obj


def _unmoved(rv: int) -> Callable[[Versioned], None]:
    def check(now: Versioned) -> None:
        if now.rv != rv:
            raise _Moved

    return check
