"""Who set which field: `metadata.managedFields` kept up on every write, and server-side apply on the stored object."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import orjson

from kapi import addons
from kapi.errors import BadRequest, Conflict, ConversionFailed, PlainError
from kapi.memo import BoundedCache
from kapi.registry.alias import to_served
from kapi.registry.catalog import Catalog
from kapi.registry.kind import Kind
from kapi.registry.versions import Versions, check_types, convert_built_in, convert_custom
from kapi.registry.write import Part, WriteContext
from kapi.schemas.normal import zero_value
from kapi.storage.codec import clone
from kapi.worker import Worker
from kcore.env import Env
from kcore.features import ungated
from kcore.meta import fields, managers, merging
from kcore.meta.gvk import PODS, Resource
from kcore.meta.managers import entry_of
from kcore.meta.objects import Obj, name_of, namespace_of
from kcore.meta.schema import Node
from kcore.meta.times import format_time

UNKNOWN = 'unknown'


class Ownership:
    """Maintains `metadata.managedFields`. A manager names its fields as the version of its request does."""

    def __init__(self, env: Env, node_of: Callable[[Resource], Node], catalog: Catalog, worker: Worker) -> None:
        self._env = env
        self._worker = worker
        self._node_of = node_of
        self._catalog = catalog
        self._gates = catalog.gates
        self._endpoints: dict[tuple[str, str, str], tuple[Node, fields.OwnershipRules]] = {}
        """The cached schema and ownable fields of built-in kinds, by apiVersion, kind and subresource."""
        self._replicas: BoundedCache[str, str] = BoundedCache()
        """A cache of the managed fields of new pods without a name, by the pod's JSON.

        For its gain, see `podspec.replicas`.
        """

    async def record(self, kind: Kind, new: Obj, old: Obj | None, write: WriteContext, sent: Obj | None = None) -> None:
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
            return
        entries: list[Obj] | None
        try:
            elsewhere = None
            if endpoint.versions or endpoint.is_redefined or (old is None and 'managedFields' in metadata):
                elsewhere = await self._changes_elsewhere(kind, old, sent if sent and kind.edition else new, write)
        except ConversionFailed:
            # The update goes on, as upstream. Source: managedfields/internal/fieldmanager.go, UpdateNoErrors.
            keeps = self._gates.is_enabled(ungated.MANAGERS_OUTLAST_CONVERSION)
            entries = old['metadata'].get('managedFields') if old and keeps else None
        else:
            record = partial(fields.record_update, has_status=kind.has_status, endpoint=endpoint, elsewhere=elsewhere)
            entries = await self._worker.run(write.load, record, old, new, node, who, now)
        if entries:
            metadata['managedFields'] = entries
            if key:
                owned = orjson.dumps(entries[0]['fieldsV1']).decode()
                self._replicas.keep(key, owned, value_bytes=len(owned))
        else:
            metadata.pop('managedFields', None)

    async def _changes_elsewhere(
        self, kind: Kind, old: Obj | None, new: Obj, write: WriteContext
    ) -> dict[str, fields.Changes]:
        """What an update changes in the versions of the other managers. Raises ConversionFailed."""
        node, endpoint = self._endpoint(kind, write)
        who = _manager(kind, write)
        run = partial(self._worker.run, write.load)
        entries = await run(fields.entries_before, old, new, who, endpoint)
        if old is not None and entries and endpoint.is_redefined:
            await run(check_types, old, node, self._gates)
        names = {str(entry.get('apiVersion')) for entry in entries} - {who.api_version}
        if not kind.edition:
            names &= endpoint.versions.keys()
        if not names:
            return {}
        new = clone(new | {'metadata': {k: v for k, v in new['metadata'].items() if k != 'managedFields'}})
        if kind.edition:
            await run(kind.strategy.default, new)
        live = old or {'apiVersion': who.api_version, 'kind': kind.resource.kind}
        return await self._versions(kind, write).of_update(live, new, names)

    async def apply(self, kind: Kind, old: Obj | None, config: Obj, write: WriteContext) -> Obj:
        """Merge the applied `config` into `old`, which is None for a new object.

        Raises Conflict, BadRequest, and PlainError if an object cannot be read in some manager's version.
        """
        node, endpoint = self._endpoint(kind, write)
        who = _manager(kind, write)
        run = self._worker.run
        if old is not None and endpoint.is_redefined:
            await run(write.load, self._check_live, old, node)
        try:
            now = self._env.clock.wall()
            begin = partial(fields.Merge, has_status=kind.has_status, endpoint=endpoint)
            merge = await run(write.load, begin, old, config, node, who, now)
        except merging.FieldsError as e:
            raise BadRequest(f'failed to create typed patch object: {e}') from e
        pruned = elsewhere = None
        if endpoint.versions and any(o.manager.api_version in endpoint.versions for o in merge.earlier + merge.others):
            pruned, elsewhere = await self._versions(kind, write).of_apply(merge)
        return await run(write.load, _settled, merge, pruned, elsewhere, bool(write.options.force))

    def _check_live(self, live: Obj, node: Node) -> None:
        """Raise PlainError unless the object that an apply changes has the types of its current schema."""
        try:
            check_types(live, node, self._gates)
        except ConversionFailed as e:
            which = f'({namespace_of(live)}/{name_of(live)}; {live["apiVersion"]}, Kind={live["kind"]})'
            if live['metadata'].get('managedFields'):
                raise PlainError(f'failed to create typed live object {which}: {e}') from None
            why = f'failed to convert new object {which} to smd typed: {e}'
            raise PlainError(f'failed to create manager for existing fields: {why}') from None

    def _endpoint(self, kind: Kind, write: WriteContext) -> tuple[Node, fields.OwnershipRules]:
        own = kind.resource.api_version
        key = own, kind.resource.kind, write.subresource
        known = self._endpoints.get(key)
        if known:
            return known
        endpoint = write.rules.endpoint(kind)
        definition = kind.definition
        if definition is not None:
            ignored = kind.strategy.unowned.get(write.subresource)
            if ignored:
                endpoint = replace(endpoint, ignored=ignored)
            if not definition.has_one_schema:
                versions = {name: schema.node for name, schema in definition.schemas.items() if name != own}
                endpoint = replace(endpoint, versions=versions, is_redefined=True)
            return definition.schemas[own].node, endpoint
        node = self._node_of(kind.resource)
        group = kind.resource.group
        others = [k.resource for k in self._catalog.equivalents(kind) if k.resource != kind.resource]
        endpoint = replace(
            endpoint,
            zero=zero_value(node) or {},
            ignored=kind.strategy.unowned.get(write.subresource, endpoint.ignored),
            versions={other.api_version: self._node_of(other) for other in others if other.group == group},
            # Upstream's field manager knows the schemas of one group, and Events are in two.
            forgets=frozenset(other.api_version for other in others if other.group != group),
            resets=kind.strategy.separates_status,
        )
        self._endpoints[key] = node, endpoint
        return node, endpoint

    def _versions(self, kind: Kind, write: WriteContext) -> Versions:
        node, endpoint = self._endpoint(kind, write)
        own = kind.resource.api_version
        schemas = {own: node, **endpoint.versions}
        run = partial(self._worker.run, write.load)
        if kind.definition is not None:
            # Upstream ignores a custom resource's spec or status only in the version of the request.
            compare = partial(fields.OwnershipRules().changes, reset='')
            return Versions(
                own, schemas, partial(convert_custom, kind.definition, self._gates, own, run=run), compare, run
            )
        kinds = {k.resource.api_version: k for k in self._catalog.equivalents(kind)}
        compare = partial(endpoint.changes, reset=endpoint.reset_field(write.subresource, has_status=kind.has_status))
        return Versions(own, schemas, partial(convert_built_in, run, kinds, schemas), compare, run)


def _settled(merge: fields.Merge, pruned: Obj | None, elsewhere: dict[str, fields.Changes] | None, force: bool) -> Obj:
    """The result of an apply. `pruned` is None unless other versions have a say in it. Raises Conflict."""
    pruned = merge.pruned() if pruned is None else pruned
    result = merge.settle(pruned, force=force, elsewhere=elsewhere)
    if not result.conflicts:
        return result.merged
    if all(c.owner.name == addons.ADDON_MANAGER for c in result.conflicts):  # an add-on yields to its replacement
        return merge.settle(pruned, force=True, elsewhere=elsewhere).merged
    causes = [c.cause() for c in result.conflicts]
    raise Conflict(fields.conflict_message(result.conflicts), details={'causes': causes})


def _manager(kind: Kind, write: WriteContext) -> managers.Manager:
    name = write.options.field_manager or UNKNOWN
    return managers.manager(name, write.operation, kind.resource.api_version, write.subresource)
