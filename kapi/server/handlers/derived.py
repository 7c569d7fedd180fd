"""Get and list of ComponentStatuses, which are derived from other state."""

from collections.abc import Iterator

from kapi.errors import NotFound
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.registry.options import list_options
from kapi.registry.selection import compile_selection
from kapi.server.context import Context, Reply
from kapi.server.lists import objects_reply
from kapi.server.respond import obj_reply
from kapi.storage.codec import encode
from kapi.storage.entries import CacheEntry
from kcore.meta.gvk import LEASES
from kcore.meta.objects import Obj, name_of
from kcore.meta.times import parse_time


async def get(ctx: Context, kind: Kind) -> Reply:
    """Get one ComponentStatus. Raises NotFound."""
    for obj in await _objects(ctx, kind):
        if name_of(obj) == ctx.info.name:
            return obj_reply(ctx, kind, obj)
    raise NotFound.of(kind.resource, ctx.info.name)


async def list_(ctx: Context, kind: Kind) -> Reply:
    matches = compile_selection(kind, list_options(ctx.info.query)).matches
    found = [obj for obj in await _objects(ctx, kind) if matches is None or matches(CacheEntry('', encode(obj), 1))]
    return await objects_reply(ctx, kind, sorted(found, key=name_of))


VERBS = {'get': get, 'list': list_}


async def _objects(ctx: Context, kind: Kind) -> Iterator[Obj]:
    await ctx.server.cache.fresh()
    r = kind.resource
    return ({'apiVersion': r.api_version, 'kind': r.kind, **obj} for obj in _components(ctx))


def _components(ctx: Context) -> Iterator[Obj]:
    """The status of each component.

    The store is healthy, because it has just answered a read. The others are healthy while they renew their leader's
    Lease.
    """
    yield _component('etcd-0', '')
    for name in ('controller-manager', 'scheduler'):
        lease = ctx.server.cache.peek(f'{key_prefix(LEASES)}kube-system/kube-{name}')
        spec = lease.obj.get('spec', {}) if lease else {}
        held = False
        if spec.get('holderIdentity') and spec.get('renewTime'):
            age = ctx.server.env.clock.wall() - parse_time(spec['renewTime'])
            held = age.total_seconds() <= spec.get('leaseDurationSeconds', 0)
        yield _component(name, '' if held else f'the Lease kube-system/kube-{name} has no current holder')


def _component(name: str, error: str) -> Obj:
    result = {'status': 'False', 'error': error} if error else {'status': 'True', 'message': 'ok'}
    return {'metadata': {'name': name}, 'conditions': [{'type': 'Healthy', **result}]}
