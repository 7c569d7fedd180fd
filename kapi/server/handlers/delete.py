"""DELETE: one object, or a collection.

Irreversible: each object of a collection is deleted by its listed uid, and only in a version that matches the
selectors.
"""

from contextlib import suppress
from dataclasses import replace
from functools import partial

import orjson

from kapi.authz.union import AccessRequest
from kapi.errors import Conflict, Forbidden, InvalidObject, NotFound
from kapi.registry.alias import stored_kind
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind
from kapi.registry.listing import list_objects
from kapi.registry.options import UNSAFE_DELETE_OPTION, DeleteOptions, WriteOptions, delete_options, list_options
from kapi.registry.selection import compile_selection
from kapi.registry.write import WriteContext
from kapi.server.bodies import note_size, parsed, read_body
from kapi.server.context import Context, Reply
from kapi.server.handlers import builtins
from kapi.server.handlers.get import namespace_of
from kapi.server.lists import list_reply
from kapi.server.negotiation import PROTOBUF, body_media
from kapi.server.respond import entry_reply
from kapi.storage.encryption import EncryptedStorage
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import cost_of
from kapi.storage.watchers import EntryPredicate
from kcore.meta.objects import Obj, uid_of
from kcore.pacing import Pacer

DELETE_ROWS = 100
"""The cost of deleting one small object, in the unit of `kcore.steps`."""


async def read_options(ctx: Context) -> DeleteOptions:
    body = None
    data = await read_body(ctx)
    if data:
        media = body_media(ctx.raw.headers.get('Content-Type', ''))
        if media == PROTOBUF:
            note_size(ctx, data, media)
            body = await ctx.server.worker.run(ctx.load, ctx.server.schemas.decode_protobuf, data)
        else:
            body, _ = await parsed(ctx, data, media)
    knows_unsafe = ctx.server.gates.is_enabled('AllowUnsafeMalformedObjectDeletion')
    return delete_options(ctx.info.query, body, knows_unsafe=knows_unsafe)


async def delete(ctx: Context, kind: Kind) -> Reply:
    options = await read_options(ctx)
    namespace = namespace_of(ctx, kind)
    if options.unsafe:
        return await _delete_unreadable(ctx, kind, namespace, options)
    write = _write(ctx, kind, options)
    entry, gone = await builtins.delete(ctx, stored_kind(kind), (namespace, ctx.info.name), options, write)
    if gone and not kind.strategy.returns_deleted_object:
        return Reply(orjson.dumps(_success(kind, entry.obj)))
    return entry_reply(ctx, kind, entry, 202 if options.orphans is False and not gone else 200)


async def _delete_unreadable(ctx: Context, kind: Kind, namespace: str, options: DeleteOptions) -> Reply:
    """Remove an object that the server has skipped, without admission and finalizers."""
    ctx.annotations['apiserver.k8s.io/unsafe-delete-ignore-read-error'] = ''
    r = kind.resource
    name = ctx.info.name
    verb = 'unsafe-delete-ignore-read-errors'
    question = AccessRequest(ctx.user, verb, r.group, r.version, r.plural, '', namespace, name)
    decision = await ctx.server.authz.decide(question)
    if decision.verdict != 'allow':
        raise Forbidden.on(r, name, f'not permitted to do "{verb}", reason: {decision.reason}')
    storage = ctx.server.storage
    key = ctx.server.registry.key(stored_kind(kind), namespace, name)
    if isinstance(storage, EncryptedStorage) and await storage.discard(key, dry_run=options.dry_run):
        return Reply(orjson.dumps(_success(kind, {'metadata': {'name': name}})))
    await ctx.server.registry.get(stored_kind(kind), namespace, name)
    raise Conflict.of(r, name, 'unsafe deletion is not allowed because the object is decodable from storage')


def _write(ctx: Context, kind: Kind, options: DeleteOptions) -> WriteContext:
    if kind.strategy.orphan_warning and not options.propagation:
        ctx.warnings.append(kind.strategy.orphan_warning)
    write = WriteContext(ctx.user, warnings=ctx.warnings, annotations=ctx.annotations, asked=kind, load=ctx.load)
    if options.dry_run:
        write.options = WriteOptions(dry_run=True)
    return write


def _success(kind: Kind, obj: Obj) -> Obj:
    r = kind.resource
    details: Obj = {'name': obj['metadata']['name'], 'kind': r.plural}
    details |= {key: value for key, value in (('uid', obj['metadata'].get('uid')), ('group', r.group)) if value}
    return {'kind': 'Status', 'apiVersion': 'v1', 'metadata': {}, 'status': 'Success', 'details': details}


async def delete_collection(ctx: Context, kind: Kind) -> Reply:
    """Deletes what a list with the same options shows, one by one, and answers with that list.

    A limit is that of one page: the rest stays, and the answer says where it goes on.
    """
    options = await read_options(ctx)
    if options.unsafe:
        why = 'is not allowed with DELETECOLLECTION, try again after removing the option'
        raise InvalidObject('DeleteOptions', 'meta.k8s.io', '', [invalid(UNSAFE_DELETE_OPTION, options.unsafe, why)])
    wanted = replace(list_options(ctx.info.query), watch=False)
    listed = await list_objects(ctx.server.cache, kind, namespace_of(ctx, kind), wanted)
    write = _write(ctx, kind, options)
    matches = compile_selection(kind, wanted).matches
    pacer = Pacer()
    for entry in listed.entries:
        await pacer.spend(DELETE_ROWS + cost_of(entry))  # a dry run waits for nothing else
        meta = entry.glance()['metadata']
        write.selects = partial(_is_still_selected, entry, matches)
        with suppress(NotFound):  # another client has deleted it, or has changed it so that it is not selected
            await builtins.delete(ctx, stored_kind(kind), (meta.get('namespace', ''), meta['name']), options, write)
    return await list_reply(ctx, kind, listed)


def _is_still_selected(listed: CacheEntry, matches: EntryPredicate | None, stored: CacheEntry) -> bool:
    """Whether `stored` is the listed object, and the request's selectors still match it."""
    if stored.rv == listed.rv:
        return True
    return uid_of(stored.glance()) == uid_of(listed.glance()) and (matches is None or matches(stored))
