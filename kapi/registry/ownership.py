"""Who set which field: `metadata.managedFields` kept up on every write, and server-side apply on the stored object."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import orjson

from kapi import addons
from kapi.errors import BadRequest, Conflict
from kapi.memo import Memo
from kapi.registry.alias import to_served, to_stored
from kapi.registry.catalog import Catalog
from kapi.registry.kind import Kind
from kapi.registry.write import Part, Write
from kapi.schemas.normal import zero
from kapi.storage.codec import clone
from kcore.env import Env
from kcore.meta import fields
from kcore.meta.gvk import PODS, Resource
from kcore.meta.managers import entry_of
from kcore.meta.objects import Obj
from kcore.meta.schema import Node
from kcore.meta.times import format_time

UNKNOWN = 'unknown'


class Ownership:
    """Maintains `metadata.managedFields`. Fields are named as the version of the request names them."""

    def __init__(self, env: Env, node_of: Callable[[Resource], Node], catalog: Catalog) -> None:
        self._env = env
        self._node_of = node_of
        self._catalog = catalog
        self._endpoints: dict[tuple[str, str, str], tuple[Node, fields.Endpoint]] = {}
        """The cached schema and ownable fields of built-in kinds, by apiVersion, kind and subresource."""
        self._replicas: Memo[str, str] = Memo()
        """A cache of the managed fields of new pods without a name, by the pod's JSON.

        For its gain, see `podspec.replicas`.
        """

    def record(self, kind: Kind, new: Obj, old: Obj | None, write: Write, sent: Obj | None = None) -> None:
        """Make the writer the manager of the fields that it changes.

        Call this before admission and the strategy change more. `sent` is the request's object. A write to the
        status may own parts of it that are ignored: a custom resource's metadata, or a spec that is not separate.
        """
        if write.recorded:
            return
        metadata = new['metadata']
        if sent is not None and write.subresource == 'status':
            if kind.edition:
                new = new | {'metadata': sent['metadata']}
            elif not kind.strategy.separates_status and 'spec' in sent:
                new = new | {'spec': sent['spec']}
        elif sent is not None and write.subresource and isinstance(write.rules, Part) and write.rules.owns_ignored:
            new = clone(sent) | {'status': new['status']}
            kind.strategy.default(new)
        if write.asked is not None and write.asked.alias is not None:
            kind = write.asked
            new = to_served(kind, new)
            old = old and to_served(kind, old)
        node, endpoint = self._endpoint(kind, write)
        who = _manager(kind, write)
        now = self._env.clock.wall()
        is_replica = (
            old is None and kind.resource is PODS and 'name' not in metadata and 'managedFields' not in metadata
        )
        key = orjson.dumps(new).decode() if is_replica else ''  # orjson's bytes keep a larger buffer
        owned = self._replicas.get(key) if key else None
        if owned:
            metadata['managedFields'] = [entry_of(who, format_time(now), orjson.loads(owned))]
        else:
            entries = fields.record_update(old, new, node, who, now, has_status=kind.has_status, endpoint=endpoint)
            if entries:
                metadata['managedFields'] = entries
                if key:
                    owned = orjson.dumps(entries[0]['fieldsV1']).decode()
                    self._replicas.keep(key, owned, value_bytes=len(owned))
            else:
                metadata.pop('managedFields', None)

    def apply(self, kind: Kind, old: Obj | None, config: Obj, write: Write) -> Obj:
        """Merge the applied `config` into `old`, which is None for a new object. Raises Conflict, BadRequest."""
        node, endpoint = self._endpoint(kind, write)
        who = _manager(kind, write)
        now = self._env.clock.wall()

        def applied(*, force: bool) -> fields.Applied:
            return fields.apply(old, config, node, who, now, force=force, has_status=kind.has_status, endpoint=endpoint)

        try:
            result = applied(force=bool(write.options.force))
            if {c.owner.name for c in result.conflicts} == {addons.MANAGER}:  # an add-on yields to its replacement
                result = applied(force=True)
        except fields.FieldsError as e:
            raise BadRequest(f'failed to create typed patch object: {e}') from e
        if result.conflicts:
            causes = [c.cause() for c in result.conflicts]
            raise Conflict(fields.conflict_message(result.conflicts), details={'causes': causes})
        return result.merged

    def _endpoint(self, kind: Kind, write: Write) -> tuple[Node, fields.Endpoint]:
        key = kind.resource.api_version, kind.resource.kind, write.subresource
        known = self._endpoints.get(key)
        if known:
            return known
        node = self._node_of(kind.resource)
        endpoint = write.rules.endpoint(kind)
        if not kind.edition:
            others = (k for k in self._catalog.equivalents(kind) if k.resource != kind.resource)
            versions = {k.resource.api_version: self._version(k, kind) for k in others}
            ignored = kind.strategy.unowned.get(write.subresource, endpoint.ignored)
            endpoint = replace(
                endpoint,
                zero=zero(node) or {},
                ignored=ignored,
                versions=versions,
                resets=kind.strategy.separates_status,
            )
            self._endpoints[key] = node, endpoint
        else:
            ignored = kind.strategy.unowned.get(write.subresource)
            if ignored:
                endpoint = replace(endpoint, ignored=ignored)
        return node, endpoint

    def _version(self, other: Kind, kind: Kind) -> fields.OtherVersion:
        return fields.OtherVersion(
            self._node_of(other.resource),
            lambda obj: to_served(other, to_stored(kind, obj)),
            lambda obj: to_served(kind, to_stored(other, obj)),
        )


def _manager(kind: Kind, write: Write) -> fields.Manager:
    name = write.options.field_manager or UNKNOWN
    return fields.manager(name, write.operation, kind.resource.api_version, write.subresource)
