"""Objects that Kubeling 0.2.0 or earlier stored. They hold the client's JSON, and are read in the normal form.

Such a value begins with `apiVersion`; `kapi.storage.codec` now writes `kind` first. The next write stores the normal
form, except that a workload's pod template keeps its stored bytes until it really changes.

That exception is for an upgrade of several machines, where API servers of both releases answer the same controller.
It would start a rollout if it saw a Deployment in one form and its ReplicaSet in the other. So with `keep_templates`,
readers also get such a template as it is stored; only a write sees its normal form.

What was stored under Kubernetes 1.33 has `"creationTimestamp":null` in its templates. A later release reads it
without, or else its next write would seem to change the spec. The same holds for a StatefulSet's `maxUnavailable`,
whose default is newer than the object.

A read also repairs what `kapi.registry.misfiled` describes.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from contextlib import aclosing
from dataclasses import replace
from typing import Any, cast

import orjson
import structlog

from kapi.registry.kind import Kind
from kapi.registry.misfiled import KeyMismatchRepair
from kapi.schemas.builtin import find_builtin_schema
from kapi.schemas.normal import INT_RANGES
from kapi.schemas.schema import Schema
from kapi.schemas.structural import PRESERVE_UNKNOWN, child_schemas
from kapi.storage.base import Batch, Change, Check, Event, Page, Storage, Versioned
from kapi.storage.codec import encode
from kapi.storage.scans import map_page_items
from kcore.features import ungated
from kcore.meta.objects import Obj, get_path
from kcore.meta.schema import Node
from kcore.meta.times import format_micro, parse_time

log = structlog.get_logger('kapi.registry')

_EARLIER = re.compile(rb'\{"apiVersion":"([^"]+)","kind":"(\w+)"')
_CURRENT = re.compile(rb'\{"kind":"(\w+)","apiVersion":"([^"]+)"')
_UNDATED = b'"creationTimestamp":null'
_MAX_UNAVAILABLE = 'MaxUnavailableStatefulSet'
_WORKLOADS = frozenset({b'ControllerRevision', b'DaemonSet', b'Deployment', b'ReplicaSet', b'StatefulSet'})


class EarlierObjects:
    """A `Storage` that returns every built-in object in the normal form and with today's defaults."""

    def __init__(self, inner: Storage, kinds: Iterable[Kind], *, keep_templates: bool = False) -> None:
        self._inner = inner
        self._kinds = {(k.resource.api_version.encode(), k.resource.kind.encode()): k for k in kinds}
        self._omits_null = any(
            k.strategy.gates.is_enabled(ungated.EMPTY_TIMESTAMP_OMITTED) for k in self._kinds.values()
        )
        self._keep_templates = keep_templates and not self._omits_null  # 0.2.0 serves only Kubernetes 1.33
        self._has_max_unavailable = any(k.strategy.gates.is_enabled(_MAX_UNAVAILABLE) for k in self._kinds.values())
        self._workloads: set[str] = set()
        """The keys of workloads whose stored pod template may still have the form of Kubeling 0.2.0."""
        self._misfiled = KeyMismatchRepair(self._kinds.values())
        self._repaired: set[str] = set()
        """The keys at which a get or a list has found a misfiled object. Writes and events check only those."""

    async def start(self) -> None:
        await self._inner.start()

    async def close(self) -> None:
        await self._inner.close()

    async def current_revision(self) -> int:
        return await self._inner.current_revision()

    def nudge(self) -> None:
        self._inner.nudge()

    async def get(self, key: str) -> Versioned:
        return self._read(await self._inner.get(key))

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        page = await self._inner.list(prefix, rv=rv, limit=limit, after=after)
        return replace(page, items=await map_page_items(self._read, page.items))

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        return await self._inner.create(key, value, ttl_s=ttl_s)

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        async def stored(current: Versioned) -> bytes:
            normal = self._normal(key, current.value, keep_template=False)
            if normal is current.value:
                return await change(current)
            value = await change(replace(current, value=normal))
            if value == normal:
                return current.value
            return _keeping_template(value, normal, current.value) if key in self._workloads else value

        origin = None if key in self._workloads else origin  # it lacks the stored bytes
        return self._seen(await self._inner.update(key, stored, ttl_s=ttl_s, origin=origin))

    async def delete(self, key: str, *, check: Check | None = None, origin: Versioned | None = None) -> Versioned:
        seen_check = check and (lambda current: check(self._seen(current)))
        return self._seen(await self._inner.delete(key, check=seen_check, origin=origin))

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        async with aclosing(cast('AsyncGenerator[Batch, None]', self._inner.watch(prefix, from_rv=from_rv))) as batches:
            async for batch in batches:
                yield Batch(batch.rv, [*map(self._seen_event, batch.events)], batch.is_resumed)

    def _seen_event(self, event: Event) -> Event:
        if not (
            self._may_differ(event.value) or self._may_differ(event.prev or b'') or self._workloads or self._repaired
        ):
            return event
        prev = event.prev and self._normal(event.key, event.prev, self._keep_templates)
        self._workloads.discard(event.key)
        value = self._normal(event.key, event.value, self._keep_templates)
        return event if value is event.value and prev is event.prev else replace(event, value=value, prev=prev)

    def _may_differ(self, value: bytes) -> bool:
        return _EARLIER.match(value) is not None or self._is_of_earlier_kubernetes(value)

    def _is_of_earlier_kubernetes(self, value: bytes) -> bool:
        return (self._omits_null and _UNDATED in value) or self._lacks_default(value)

    def _lacks_default(self, value: bytes) -> bool:
        is_set = self._has_max_unavailable and value.startswith(b'{"kind":"StatefulSet","apiVersion":"apps/v1"')
        return is_set and b'"rollingUpdate":' in value and b'"maxUnavailable":' not in value

    def _read(self, found: Versioned) -> Versioned:
        if found.key not in self._repaired and self._misfiled.repaired(found.key, found.value) is not found.value:
            log.warning('a stored object is served with the type and name of its key', key=found.key)
            self._repaired.add(found.key)
        return self._seen(found)

    def _seen(self, found: Versioned) -> Versioned:
        value = self._normal(found.key, found.value, self._keep_templates)
        return found if value is found.value else replace(found, value=value)

    def _normal(self, key: str, value: bytes, keep_template: bool) -> bytes:
        if key in self._repaired:
            value = self._misfiled.repaired(key, value)
        named = _EARLIER.match(value)
        if named is None:
            return self._moved(value) if self._is_of_earlier_kubernetes(value) else value
        if (named[1], named[2]) not in self._kinds:
            return value
        if named[2] in _WORKLOADS:
            self._workloads.add(key)
        try:
            obj = orjson.loads(value)
            _normalise(self._kinds[named[1], named[2]], obj)
            if named[2] == b'CustomResourceDefinition':
                for version in obj['spec']['versions']:
                    _keep_open(get_path(version, 'schema.openAPIV3Schema') or {})
            elif named[2] == b'ControllerRevision':
                if not self._keep_templates:
                    self._normal_revision(obj)
            elif keep_template and named[2] in _WORKLOADS:
                obj['spec']['template'] = orjson.loads(value)['spec']['template']
            return encode(obj)
        except Exception as e:
            log.warning('an object of an earlier release is served as it is stored', key=key, err=repr(e))
            return value

    def _moved(self, value: bytes) -> bytes:
        named = _CURRENT.match(value)
        kind = self._kinds.get((named[2], named[1])) if named else None
        if kind is None:
            return value
        schema = _schema_of(kind)
        if schema is None:
            return value
        obj = orjson.loads(value)
        schema.normalise(obj)
        if self._lacks_default(value):
            kind.strategy.default(obj)
        return encode(obj)

    def _normal_revision(self, revision: Obj) -> None:
        """Normalise the template of a ControllerRevision that an earlier Kubeling version wrote.

        Only those have `$patch` as the last key of the template.
        """
        template = get_path(revision, 'data.spec.template')
        if isinstance(template, dict) and list(template)[-1:] == ['$patch']:
            directive = template.pop('$patch')
            _normalise(self._kinds[b'v1', b'PodTemplate'], {'metadata': {}, 'template': template})
            template['$patch'] = directive
            revision['data'] = orjson.loads(orjson.dumps(revision['data'], option=orjson.OPT_SORT_KEYS))


def _schema_of(kind: Kind) -> Schema | None:
    return find_builtin_schema(kind.resource.group, kind.resource.version, kind.resource.kind, kind.strategy.gates)


def _normalise(kind: Kind, obj: Obj) -> None:
    schema = _schema_of(kind)
    if schema is None:
        return
    if not schema.normalise(obj):
        schema.prune(obj)
        if not schema.normalise(_mended(schema.root, obj)):
            raise ValueError(schema.inspect(obj).type_error)
    kind.strategy.default(obj)
    schema.normalise(obj)


def _keep_open(props: Obj) -> None:
    """Turn `additionalProperties: true` of an earlier schema into preserving unknown fields.

    The keyword used to keep whole values. Now it prunes them, so the next write would lose data.
    """
    if props.get('additionalProperties') is True:
        del props['additionalProperties']
        props[PRESERVE_UNKNOWN] = True
    for below in child_schemas(props):
        _keep_open(below)


def _mended(node: Node | None, value: Any) -> Any:
    """Replace each value that only earlier Kubeling versions accepted by the nearest valid one."""
    if node is None or value is None:
        return value
    if isinstance(value, dict):
        value.update({key: _mended(node.child(key), item) for key, item in value.items()})
    elif isinstance(value, list):
        value[:] = [_mended(node.items, item) for item in value]
    elif node.type in {'time', 'micro-time'}:
        return format_micro(parse_time(value))
    elif node.type == 'int-or-string' and isinstance(value, int):
        low, high = INT_RANGES['int32']
        return max(low, min(value, high))
    return value


def _keeping_template(value: bytes, normal: bytes, stored: bytes) -> bytes:
    """The value to store for a workload of an earlier Kubeling version.

    It keeps the earlier form and the template of `stored`, unless the write changes the template.
    """
    new = orjson.loads(value)
    old = orjson.loads(stored)
    if new['kind'] == 'ControllerRevision':  # its data cannot change
        new['data'] = old.get('data')
    elif new['spec']['template'] in (orjson.loads(normal)['spec']['template'], old['spec']['template']):
        new['spec']['template'] = old['spec']['template']
    else:
        return value
    return orjson.dumps({'apiVersion': new['apiVersion']} | new)
