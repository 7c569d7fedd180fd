"""The creation of an object. Source: apiserver pkg/registry/rest/create.go.

Irreversible: a conditional write decides between success and 409. A dry run of any verb is answered after a
linearizable read.
"""

from itertools import chain

from kapi.admission.chain import Attributes
from kapi.errors import AlreadyExists, first_causes
from kapi.registry import metadata
from kapi.registry.encoding import encoded, rehearsed, weigh
from kapi.registry.kind import Kind
from kapi.registry.normal import normalise
from kapi.registry.strategy import Invalid
from kapi.registry.verbs.reservations import Reservations
from kapi.registry.verbs.steps import Writer, attributes_of, complete, converted, errors_of_empties, mutate, refuse
from kapi.registry.write import WriteContext
from kapi.storage.base import KeyExists
from kapi.storage.codec import copies_for_attempts
from kapi.storage.entries import CacheEntry
from kcore.meta.objects import Obj

GENERATE_ATTEMPTS_MAX = 8
"""How many names are tried for a `generateName` before the answer is 409."""


async def create(writer: Writer, kind: Kind, namespace: str, obj: Obj, write: WriteContext) -> CacheEntry:
    """Carry out `Registry.create`."""
    kind = kind.under(writer.gates)
    metadata.drop_system_fields(metadata.set_namespace(kind, obj, namespace))
    await writer.worker.run(write.load, kind.strategy.default, obj)
    weigh(obj, None, write.load)
    await writer.ownership.record(kind, obj, None, write)
    attributes = attributes_of('CREATE', kind, namespace, write, obj=obj, old=None)
    attributes.named_in_url = write.replaces
    if 'ownerReferences' in obj['metadata']:
        await writer.worker.run(write.load, metadata.drop_repeated_owners, obj, write.warnings)
    await mutate(writer.admission, attributes, obj, write)
    if attributes.needs_defaults:
        await writer.worker.run(write.load, kind.strategy.default, obj)
    if attributes.is_patched:
        metadata.set_namespace(kind, obj, namespace)
        refuse(kind, obj, metadata.wrong_kind(kind, obj))
    if kind.has_status and not kind.strategy.status_on_create:
        obj.pop('status', None)
    attributes.request_name = attributes.name
    base = obj['metadata'].get('generateName')
    if obj['metadata'].get('name') or not base:
        return await _create_once(writer, attributes, obj, write)
    for attempt, named in enumerate(copies_for_attempts(obj), 1):
        named['metadata']['name'] = metadata.generated_name(base, writer.env.rng)
        attributes.obj = named
        try:
            return await _create_once(writer, attributes, named, write)
        except AlreadyExists:
            if attempt == GENERATE_ATTEMPTS_MAX:
                raise
    raise AssertionError('unreachable')


async def _create_once(writer: Writer, attributes: Attributes, obj: Obj, write: WriteContext) -> CacheEntry:
    kind = attributes.kind
    namespace = attributes.namespace
    strategy = attributes.kind.strategy
    metadata.stamp_new(obj, writer.env.new_uid(), writer.env.clock.wall())
    await writer.worker.run(write.load, _prepare, attributes, obj, write)
    write.load.is_heavy |= strategy.is_slow_to_validate(obj)
    broken = await writer.worker.run(write.load, _errors, attributes, obj, write)
    hooks = writer.hooks.get(kind.resource.qualified)
    complete(hooks, kind, obj, None, broken)
    refuse(kind, obj, metadata.unsafe_names(obj['metadata']))
    name = attributes.name = obj['metadata']['name']
    key = writer.key(kind, namespace, name)
    reserved = Reservations(attributes, hooks)
    await reserved.claim(obj, None)
    try:
        write.warnings += await writer.worker.run(write.load, _warnings, kind, obj)
        await writer.admission.validate(attributes)
        strategy.default_stored(obj)
        if attributes.is_patched or write.needs_pruning:
            obj = await writer.worker.run(write.load, writer.pruned, kind, obj)
        if write.options.dry_run:
            await writer.cache.fresh()
            if writer.cache.peek(key) is not None:
                raise KeyExists(key)
            return await converted(kind, CacheEntry(key, await rehearsed(kind, obj, None, 'resourceVersion'), 0))
        metadata.check_no_version(obj['metadata'])
        value = await encoded(kind, obj, None, write, writer.worker)
        reserved.is_sent = True
        stored = await writer.cache.create(key, value, ttl_s=writer.ttl_s.get(kind.resource.qualified, 0))
    except BaseException as e:
        await reserved.give_back_after(e)
        if isinstance(e, KeyExists):
            other = writer.cache.peek(key)
            deleting = other is not None and bool(other.glance()['metadata'].get('deletionTimestamp'))
            generated = bool(obj['metadata'].get('generateName'))
            raise AlreadyExists.of(kind.resource, name, deleting=deleting, generated=generated) from e
        raise
    return await converted(kind, writer.cache.entry_of(stored))


def _prepare(attributes: Attributes, obj: Obj, write: WriteContext) -> None:
    strategy = attributes.kind.strategy
    write.warnings += strategy.adapt(obj, None)
    strategy.prepare(obj, None)
    is_as_decoded = write.asked is not None and write.asked.alias is None and not attributes.needs_defaults
    if not (is_as_decoded and strategy.keeps_normal_form):
        normalise(attributes.kind, obj)
    if strategy.generation:
        obj['metadata']['generation'] = 1


def _errors(attributes: Attributes, obj: Obj, write: WriteContext) -> list[Invalid]:
    kind = attributes.kind
    own = write.in_view(kind.strategy.validate(obj, None), obj, None)
    broken = first_causes(chain(metadata.validate_new(kind, obj), own))
    if write.empties and not attributes.is_patched:  # the JSON that was patched had none
        broken += errors_of_empties(kind, obj, None, write)
    return broken


def _warnings(kind: Kind, obj: Obj) -> list[str]:
    return list(kind.strategy.warnings(obj, None))
