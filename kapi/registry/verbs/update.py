"""The update of an object, which also removes one whose deletion waited for this update.

All steps run inside the store's optimistic loop, so all are repeatable. Source: apiserver pkg/registry/rest/update.go.

Irreversible: the write, or the removal with the last finalizer, is conditional on the version that was updated. The
store confirms that version before a refusal, and before an update that changes nothing is acknowledged.
"""

from collections.abc import Awaitable, Callable

from kapi.admission.chain import Attributes
from kapi.errors import NotFound, first_causes
from kapi.registry import builtins, deletion, metadata
from kapi.registry.encoding import encoded, rehearsed, unless_same, weigh
from kapi.registry.kind import Kind
from kapi.registry.normal import dropped
from kapi.registry.strategy import Invalid
from kapi.registry.verbs.reservations import Reservations
from kapi.registry.verbs.steps import (
    Moved,
    Writer,
    attributes_of,
    complete,
    converted,
    errors_of_empties,
    mutate,
    refuse,
    unmoved,
)
from kapi.registry.write import WriteContext
from kapi.schemas.sizes import is_heavy
from kapi.storage.base import KeyMissing, Versioned
from kapi.storage.codec import clone, encode
from kapi.storage.entries import CacheEntry
from kcore.meta.fields import differ_only_in_time
from kcore.meta.objects import Obj

Transform = Callable[[Obj], Awaitable[Obj]]
"""Turns a draft of the stored object (see `Rules.draft`) into the wanted one. It may run several times."""


class _Finished(Exception):
    """Raised when an update has removed the last thing that a deletion waited for."""

    def __init__(self, current: Versioned, old: Obj, result: Obj) -> None:
        super().__init__('finished')
        self.current = current
        self.old = old
        self.result = result


async def update(
    writer: Writer, kind: Kind, place: tuple[str, str], transform: Transform, write: WriteContext
) -> CacheEntry:
    """Carry out `Registry.update` for the object at `place` (namespace, name)."""
    namespace, name = place
    key = writer.key(kind, namespace, name)
    kind = kind.under(writer.gates)
    hooks = writer.hooks.get(kind.resource.qualified) if not write.subresource else None
    reserved: Reservations | None = None
    held_before: list[str] = []

    async def change(current: Versioned) -> bytes:
        nonlocal reserved
        if reserved is not None:  # the attempt before was not stored, and its reservations would obstruct this one
            await reserved.give_back()
        write.load.is_heavy |= is_heavy(current.value)
        old = await writer.decoded(kind, current)
        new = await transform(old if write.replaces else write.rules.draft(old))
        new, attributes = await _updated(writer, kind, place, new, old, write=write)
        finished = deletion.finished(kind, new)
        reserved = Reservations(attributes, hooks)
        if hooks and not finished:
            await reserved.claim(new, old)
            held_before[:] = hooks.held(old)
        if not write.admitted:
            await writer.admission.validate(attributes)
        elif write.review is not None:
            await write.review(new, old)
        if attributes.is_patched or write.needs_pruning:
            new = await writer.worker.run(write.load, writer.pruned, kind, new)
        if finished:
            raise _Finished(current, old, new)
        if write.options.dry_run:
            return await rehearsed(kind, new, old, 'selfLink')
        value = unless_same(await encoded(kind, new, old, write, writer.worker), current.value, new, old)
        reserved.is_sent = True
        return value

    while True:
        try:
            entry = await _store_update(writer, key, change, kind, write)
        except _Finished as done:
            removed = await _remove(writer, kind, key, done, write)
            if removed is not None:
                return removed
            continue
        except BaseException as e:
            if reserved is not None:
                await reserved.give_back_after(e)
            if isinstance(e, KeyMissing):
                raise NotFound.of(kind.resource, name) from e
            raise
        if hooks and not write.options.dry_run:
            kept = hooks.held(entry.obj)
            await hooks.release([claim for claim in held_before if claim not in kept], entry.obj)
        return await converted(kind, entry)


async def _store_update(
    writer: Writer, key: str, change: Callable[[Versioned], Awaitable[bytes]], kind: Kind, write: WriteContext
) -> CacheEntry:
    if write.options.dry_run:
        current = await writer.cache.get(key)
        return CacheEntry(key, await change(current), current.rv)
    ttl_s = writer.ttl_s.get(kind.resource.qualified, 0)
    return writer.cache.entry_of(await writer.cache.update(key, change, ttl_s=ttl_s))


async def _updated(
    writer: Writer, kind: Kind, place: tuple[str, str], new: Obj, old: Obj, *, write: WriteContext
) -> tuple[Obj, Attributes]:
    """Mutate and validate an update at `place` (namespace, name). Returns the object and its attributes."""
    namespace, name = place
    metadata.set_namespace(kind, new, namespace)
    metadata.check_name(new, name)
    attributes = attributes_of('UPDATE', kind, namespace, write, obj=new, old=old)
    effect = 'none' if write.admitted else writer.admission.mutation_effect(attributes)
    if effect == 'change':
        new = await _mutated(writer, attributes, new, old, write)
    elif effect == 'refusal':
        await writer.admission.mutate(attributes)
    metadata.check_version(kind, new, old)
    if attributes.is_patched:
        metadata.set_namespace(kind, new, namespace).setdefault('name', '')
    metadata.carry_over(new, old)
    sent = dict(new)
    new = attributes.obj = write.rules.shape(kind, new, old)
    strategy = kind.strategy
    await writer.worker.run(write.load, write.rules.default, kind, new, old)
    weigh(new, old, write.load)
    if attributes.is_patched:
        refuse(kind, new, metadata.wrong_kind(kind, new))
    if effect != 'change':
        await writer.ownership.record(kind, new, old, write, sent)
        if 'ownerReferences' in new['metadata']:
            when = metadata.AFTER_ADMISSION if write.options.patches else ''
            await writer.worker.run(write.load, metadata.drop_repeated_owners, new, write.warnings, when)
    write.load.is_heavy |= not write.subresource and strategy.is_slow_to_validate(new)
    broken = await writer.worker.run(write.load, _errors, writer, attributes, new, old, write)
    complete(None if write.subresource else writer.hooks.get(kind.resource.qualified), kind, new, old, broken)
    if differ_only_in_time(new, old) and not write.has_empty_metadata:
        new['metadata']['managedFields'] = old['metadata']['managedFields']
    warn = strategy.status_warnings if write.subresource == 'status' else strategy.warnings
    warnings = await writer.worker.run(write.load, lambda: list(warn(new, old)))
    write.warnings[:] = dict.fromkeys([*write.warnings, *warnings])
    return new, attributes


def _errors(writer: Writer, attributes: Attributes, new: Obj, old: Obj, write: WriteContext) -> list[Invalid]:
    """Set the fields that the server owns, and validate the update."""
    kind = attributes.kind
    strategy = kind.strategy
    rules = builtins.rules_for(new, old, write)
    write.warnings += strategy.adapt(new, old)
    broken = first_causes(metadata.validate_change(kind, new, old))
    if write.subresource:
        strategy.stamp_status(new, old, writer.env.clock.wall)
    broken += first_causes(write.in_view(rules.check(kind, new, old), new, old))
    emptied = dropped(new, write.empties) if write.empties and not attributes.is_patched else None
    if emptied and strategy.tells_empty:
        broken += strategy.note_empty(new, old, emptied)
    elif emptied:
        broken += errors_of_empties(kind, new, old, write)
    return broken


async def _mutated(writer: Writer, attributes: Attributes, sent: Obj, old: Obj, write: WriteContext) -> Obj:
    """Run mutating admission on the whole object of an update, including the parts that it may not write."""
    kind = attributes.kind
    new = attributes.obj = await writer.worker.run(write.load, _defaulted_copy, kind, sent, old, write)
    if not write.recorded:
        # The client becomes the manager only of what it may write.
        writable = new | {'metadata': dict(new['metadata'])}
        metadata.carry_over(writable, old)
        shaped = write.rules.shape(kind, dict(writable), old)
        await writer.ownership.record(kind, shaped, old, write, writable)
        new['metadata'].pop('managedFields', None)
        if 'managedFields' in shaped['metadata']:
            new['metadata']['managedFields'] = shaped['metadata']['managedFields']
    await mutate(writer.admission, attributes, new, write)
    return new


def _defaulted_copy(kind: Kind, sent: Obj, old: Obj, write: WriteContext) -> Obj:
    new = clone(sent)  # it may share parts with `old`
    kind.strategy.default_update(new, old)
    kind.strategy.default_status(new)
    weigh(new, old, write.load)
    if not write.options.patches:
        metadata.drop_repeated_owners(new, write.warnings)
    return new


async def _remove(writer: Writer, kind: Kind, key: str, done: _Finished, write: WriteContext) -> CacheEntry | None:
    """Remove an object whose deletion an update has completed; None if it has changed, and needs a new attempt."""
    value = encode(done.result)
    if write.options.dry_run:
        return CacheEntry(key, value, done.current.rv)
    try:
        await writer.cache.delete(key, check=unmoved(done.current.rv), origin=done.current)
    except Moved:
        return None
    except KeyMissing as e:
        raise NotFound.of(kind.resource, key.rpartition('/')[2]) from e
    await writer.released(kind, done.old)
    return CacheEntry(key, value, done.current.rv)  # as upstream, not the version of the removal
