"""The answers of the routes `history`, `diff` and `timeline`. docs/run/why.md describes their JSON."""

import re
from collections.abc import Sequence
from itertools import islice

import orjson

from kapi.errors import NotFound
from kapi.history.changes import Change, Ref
from kapi.history.fields import is_status, masked
from kapi.history.reader import PAST, SEARCH_VERSIONS_MAX, Reader
from kapi.history.records import LEASE_PREFIX, MILESTONE, Record, time_text
from kapi.storage.cache import REGISTRY
from kapi.storage.codec import encode_wrapper
from kapi.storage.scans import ENTRY_ROWS, ROW_BYTES
from kcore.meta.objects import Obj, uid_of
from kcore.pacing import Pacer

ANSWER_BYTES_MAX = 16 * 2**20
"""The size limit of a history response. A longer one is cut and marked with `more`, but holds at least one item."""
DIFF_ITEMS_MAX = 2_000
MILESTONES_MAX = 50_000
"""The most milestones that a timeline query examines, newest first, to find those that the user may see."""


async def history(reader: Reader, ref: Ref, *, since: int, before: int, limit: int, status: bool, objects: bool) -> Obj:
    """The changes of one object below revision `before`, newest first. Raises NotFound."""
    earliest = await reader.earliest(ref)
    with_values = await reader.allowed(ref, PAST)

    def query() -> Obj:
        found: list[Obj] = []
        size = 0
        change = None
        for change in reader.changes(ref, earliest):
            if change.record.at < since:
                break
            if change.record.rv < before and (status or not change.status_only):
                item = change.json(with_values=with_values) | ({'content': change.new} if objects else {})
                size += max(len(encode_wrapper(item)), len(change.record.value))  # the latter bounds the decoding
                if len(found) == limit or (found and size > ANSWER_BYTES_MAX):
                    return {'changes': found, 'more': True}
                found.append(item)
        return {'changes': found, 'more': False} if change is not None else {}

    page = await reader.history.read(query)
    if not page and await reader.is_missing(ref):
        raise NotFound.of(ref.resource, ref.name)
    return {'object': ref.json(), 'changes': [], 'more': False, **page, 'coverage': reader.coverage(since)}


async def diff(reader: Reader, refs: Sequence[Ref], start: int, end: int, *, status: bool) -> Obj:
    """The net difference between two times. Raises Expired."""
    before = await reader.state(refs, start)
    after = await reader.state(refs, end)
    in_full = {ref for ref in refs if await reader.allowed(ref, PAST)}

    def query() -> Obj:
        items: list[Obj] = []
        size = 0
        for key in sorted(before.keys() | after.keys()):
            old = before.get(key)
            new = after.get(key)
            ref = reader.ref(key)
            if ref is None or (old and new and old.rv == new.rv):
                continue
            item = _difference(reader, ref, old, new, status=status)
            if item:
                if in_full.isdisjoint((ref, ref._replace(name=''), Ref(ref.resource))):
                    item['fields'] = [*map(masked, item['fields'])]
                size += len(encode_wrapper(item))
                if len(items) == DIFF_ITEMS_MAX or (items and size > ANSWER_BYTES_MAX):
                    return {'items': items, 'more': True}
                items.append(item | {'author': _author(reader, ref, item, start, end)})
        return {'items': items, 'more': False}

    found = await reader.history.read(query)
    return {'from': time_text(start), 'to': time_text(end), **found, 'coverage': reader.coverage(start, end)}


def _difference(reader: Reader, ref: Ref, old: Record | None, new: Record | None, *, status: bool) -> Obj | None:
    if old is None or new is None:
        return {'object': ref.json(), 'type': 'deleted' if old else 'created', 'fields': []}
    change = Change(ref, new, old, reader.history.opened)
    renewal = 'spec.renewTime' if ref.key.startswith(LEASE_PREFIX) else None
    fields = [f for f in change.fields if (status or not is_status(f)) and f['path'] != renewal]
    readable = change.old and change.new
    kind = 'replaced' if readable and uid_of(change.old) != uid_of(change.new) else 'updated'
    unrecorded = {'unrecorded': True} if change.is_unrecorded else {}
    return {'object': ref.json(), 'type': kind, 'fields': fields, **unrecorded} if fields or not readable else None


def _author(reader: Reader, ref: Ref, item: Obj, start: int, end: int) -> Obj:
    """The author of an item of a diff: who created the object, asked to delete it, or last changed its first field."""
    last: Change | None = None
    for change in islice(reader.changes(ref, 0, end), SEARCH_VERSIONS_MAX):
        if change.record.at <= start:
            break
        last = last or change
        match item['type']:
            case 'deleted':
                decisive = change.requests_deletion
            case 'updated':
                decisive = any(f['path'] == first['path'] for first in item['fields'][:1] for f in change.fields)
            case _:
                decisive = change.record.type != 'updated'
        if decisive:
            return change.author()
    return last.author() if last is not None else {'text': 'unknown user'}


async def timeline(reader: Reader, namespace: str, since: int, until: int, limit: int) -> Obj:
    """The milestones of a period, oldest first. Those of nodes and control plane leaders appear in every namespace."""
    archive = reader.history.archive
    records = await reader.history.read(
        lambda: list(islice(archive.backwards(MILESTONE + REGISTRY, since, until), MILESTONES_MAX))
    )
    items: list[Obj] = []
    pacer = Pacer()
    for record in records:
        await pacer.spend(ENTRY_ROWS + len(record.value) // ROW_BYTES)
        key = record.key.removeprefix(MILESTONE)
        ref = reader.ref(key)
        if ref is None or not await reader.allowed(ref._replace(name='')):
            continue
        concerns = not namespace or ref.namespace in {namespace, ''} or key.startswith(f'{LEASE_PREFIX}kube-system/')
        if concerns and record.at >= await reader.earliest(ref):
            item = {'time': time_text(record.at), 'object': ref.json(), **orjson.loads(record.value)}
            if not await reader.allowed(ref._replace(name=''), PAST):
                item['message'] = re.sub(r'\B(?=[A-Z])', ' ', item['reason']).capitalize()
            items.append(item)
            if len(items) > limit:
                break
    return {
        'items': items[:limit][::-1],
        'more': len(items) > limit or len(records) == MILESTONES_MAX,
        'now': time_text(reader.now),
        'coverage': reader.coverage(since, until),
    }
