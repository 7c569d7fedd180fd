"""Get and list of read-only kinds that are derived from other state: ComponentStatus, IPAddress, ServiceCIDR."""

from __future__ import annotations

import uuid
from collections.abc import Iterator

from kapi.errors import NotFound
from kapi.kinds import formats
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.registry.options import list_options
from kapi.registry.selection import select
from kapi.server.context import Context, Reply
from kapi.server.lists import objects_reply
from kapi.server.respond import obj_reply
from kapi.storage.codec import encode
from kapi.storage.entries import Entry
from kcore.meta.gvk import LEASES, NAMESPACES, SERVICES
from kcore.meta.objects import Obj, name_of, namespace_of, uid_of
from kcore.meta.times import parse_time


async def get(ctx: Context, kind: Kind) -> Reply:
    """Raises NotFound."""
    for obj in await _objects(ctx, kind):
        if name_of(obj) == ctx.info.name:
            return obj_reply(ctx, kind, obj)
    raise NotFound.of(kind.resource, ctx.info.name)


async def list_(ctx: Context, kind: Kind) -> Reply:
    matches = select(kind, list_options(ctx.info.query)).matches
    found = [obj for obj in await _objects(ctx, kind) if matches is None or matches(Entry('', encode(obj), 1))]
    return await objects_reply(ctx, kind, sorted(found, key=name_of))


VERBS = {'get': get, 'list': list_}


async def _objects(ctx: Context, kind: Kind) -> Iterator[Obj]:
    await ctx.server.cache.fresh()
    r = kind.resource
    return ({'apiVersion': r.api_version, 'kind': r.kind, **obj} for obj in SOURCES[r.group, r.plural](ctx))


def _components(ctx: Context) -> Iterator[Obj]:
    """The store has just answered a read. The others are healthy while they renew their leader's Lease."""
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


def _addresses(ctx: Context) -> Iterator[Obj]:
    """Source of the labels: pkg/registry/core/service/ipallocator/ipallocator.go."""
    prefix = key_prefix(SERVICES)
    for entry in ctx.server.cache.resource(prefix).select(prefix):
        service = entry.obj
        if formats.parse_ip(address := service['spec'].get('clusterIP', '')):
            labels = {
                'ipaddress.kubernetes.io/ip-family': formats.family(address),
                'ipaddress.kubernetes.io/managed-by': 'ipallocator.k8s.io',
            }
            parent = {'resource': 'services', 'namespace': namespace_of(service), 'name': name_of(service)}
            yield {'metadata': _metadata(address, service) | {'labels': labels}, 'spec': {'parentRef': parent}}


def _ranges(ctx: Context) -> Iterator[Obj]:
    """The one range is as old as the cluster's first namespace."""
    if first := ctx.server.cache.peek(f'{key_prefix(NAMESPACES)}default'):
        metadata = _metadata('kubernetes', first.obj)
        ready = {
            'type': 'Ready',
            'status': 'True',
            'reason': '',
            'message': '',
            'lastTransitionTime': metadata['creationTimestamp'],
        }
        yield {
            'metadata': metadata,
            'spec': {'cidrs': [ctx.server.config.service_cidr]},
            'status': {'conditions': [ready]},
        }


def _metadata(name: str, origin: Obj) -> Obj:
    uid = uuid.uuid5(uuid.NAMESPACE_OID, f'{uid_of(origin)}/{name}')
    return {'name': name, 'uid': str(uid), 'creationTimestamp': origin['metadata']['creationTimestamp']}


SOURCES = {
    ('', 'componentstatuses'): _components,
    ('networking.k8s.io', 'ipaddresses'): _addresses,
    ('networking.k8s.io', 'servicecidrs'): _ranges,
}
