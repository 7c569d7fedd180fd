"""The deletion of an object in the store. `kapi.registry.deletion` decides what it does to the object.

Irreversible: the write is conditional on the version that preconditions and admission saw. The store confirms the
object's version before a DELETE is refused (404, 409, 403), or acknowledged without a change.
"""

from dataclasses import replace

from kapi.admission.chain import Attributes
from kapi.errors import Forbidden, NotFound
from kapi.registry import deletion
from kapi.registry.kind import Kind
from kapi.registry.options import DeleteOptions
from kapi.registry.verbs.steps import (
    Moved,
    Writer,
    attributes_of,
    converted,
    unmoved,
)
from kapi.registry.write import WriteContext
from kapi.storage.base import KeyMissing, StorageUnavailable, Versioned
from kapi.storage.codec import decode, encode
from kapi.storage.entries import CacheEntry
from kcore.meta.objects import is_pod_finished


async def delete(
    writer: Writer, kind: Kind, place: tuple[str, str], options: DeleteOptions, write: WriteContext
) -> tuple[CacheEntry, bool]:
    """Carry out `Registry.delete` for the object at `place` (namespace, name)."""
    namespace, name = place
    key = writer.key(kind, namespace, name)
    kind = kind.under(writer.gates)
    # The cached version saves a read, because the write is conditional on it. A dry run makes no write.
    entry = None if options.dry_run else writer.cache.peek(key)
    current = entry.versioned if entry is not None else None
    refusal: Exception | None = None
    refused_rv = 0
    while True:
        cached = current
        try:
            if current is None:
                current = await writer.cache.storage.get(key)
            if refusal is not None and current.rv == refused_rv:
                raise refusal
            entry, gone, final = await _delete_once(writer, kind, current, options, write)
            break
        except Moved:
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
    if final is not None:
        await _admit(writer, final)
        entry = await _discard(writer, entry)
    return entry, gone


async def _delete_once(
    writer: Writer, kind: Kind, current: Versioned, options: DeleteOptions, write: WriteContext
) -> tuple[CacheEntry, bool, Attributes | None]:
    """Delete this version of an object. Returns what `delete` does, and the admission that is still to pass.

    Upstream first marks a pod that has no grace period, then removes it, and runs admission before both steps.
    """
    key = current.key
    stored_obj = decode(current.value, current.rv)
    old = stored_obj if kind.conversion is None else await writer.decoded(kind, current)
    meta = old['metadata']
    if write.selects is not None and not write.selects(writer.cache.entry_of(current)):
        raise NotFound.of(kind.resource, meta['name'])
    deletion.check_preconditions(kind, old, options)
    why = kind.strategy.deletion_refusal(old)
    if why:
        raise Forbidden.on(kind.resource, meta['name'], why)
    marked = deletion.mark(kind, stored_obj, options, writer.env.clock.wall())
    reviewed = None
    if not write.admitted and marked is not stored_obj:
        attributes = attributes_of('DELETE', kind, meta.get('namespace', ''), write, obj=None, old=old)
        attributes.request_options = options
        if write.selects is not None:
            attributes.request_name = ''
        if writer.admission.matches_dynamic_plugin(attributes):
            reviewed = attributes
            if write.selects is None:
                attributes.request_options = deletion.completed(kind, old, options)
        await _admit(writer, attributes)
    gone = deletion.finished(kind, marked)
    # A node removes each pod once it has ended. The write that only ends its grace period would make that a fifth more
    # costly, so it is left out, unless a webhook or policy would see it.
    is_routine = reviewed is None and kind.strategy.graceful and is_pod_finished(old)
    is_marked = meta.get('deletionTimestamp') and (is_routine or not meta.get('deletionGracePeriodSeconds'))
    if gone and (not kind.strategy.graceful or is_marked):
        rv = current.rv
        if not options.dry_run:
            rv = (await writer.cache.delete(key, check=unmoved(rv), origin=current)).rv
            await writer.released(kind, old)
        last = encode(marked) if meta.get('deletionGracePeriodSeconds') else current.value
        return await converted(kind, CacheEntry(key, last, rv)), True, None
    value = encode(marked)
    if options.dry_run:
        return await converted(kind, CacheEntry(key, value, current.rv)), gone, None

    async def change(now: Versioned) -> bytes:
        if now.rv != current.rv:
            raise Moved
        return value

    # If the value is unchanged, this writes nothing, but confirms with the store that `current` is the latest version.
    stored = await writer.cache.update(key, change, origin=current)
    entry = await converted(kind, CacheEntry(key, stored.value, stored.rv))
    if gone and reviewed is not None:
        return entry, gone, replace(reviewed, old=entry.obj, reinvocation=None)
    if gone:
        entry = await _discard(writer, entry)
    return entry, gone, None


async def _admit(writer: Writer, attributes: Attributes) -> None:
    await writer.admission.mutate(attributes)
    await writer.admission.validate(attributes)


async def _discard(writer: Writer, marked: CacheEntry) -> CacheEntry:
    """Remove a pod that has just been marked, and has nothing to wait for. The result has the removal's version."""
    try:
        gone = await writer.cache.delete(marked.key, check=unmoved(marked.rv), origin=marked.versioned)
    except KeyMissing, Moved:  # an update or a deletion in between has removed it
        return marked
    return CacheEntry(marked.key, marked.value, gone.rv)
