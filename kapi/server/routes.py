"""Which handler serves which verb of a resource or subresource. Dispatch and discovery read these tables."""

from collections.abc import Awaitable, Mapping
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web

from kapi.registry.kind import READ_WRITE, Kind, ScaleSubresource, StatusSubresource
from kapi.registry.scale import SCALE_KIND
from kapi.registry.write import MAIN_RESOURCE_RULES, STATUS_RULES, UpdateRules
from kapi.server import parts
from kapi.server.context import Context, Handler, Reply
from kapi.server.handlers import (
    binding,
    connect,
    create,
    delete,
    derived,
    eviction,
    get,
    log,
    patch,
    proxy,
    reviews,
    scale,
    streams,
    token,
    update,
    usage,
    watch,
)
from kcore.meta.gvk import Resource

VERBS: Mapping[str, Handler] = {
    'get': get.get,
    'list': get.list_,
    'watch': watch.watch,
    'create': create.create,
    'update': update.update,
    'patch': patch.patch,
    'delete': delete.delete,
    'deletecollection': delete.delete_collection,
}
"""Handlers of stored kinds."""

COMPUTED: Mapping[tuple[str, str], Mapping[str, Handler]] = {
    ('', 'bindings'): {'create': binding.bind},
    ('metrics.k8s.io', 'nodes'): usage.VERBS,
    ('metrics.k8s.io', 'pods'): usage.VERBS,
    ('', 'componentstatuses'): derived.VERBS,
    **{resource: {'create': reviews.review} for resource in reviews.REVIEWS},
}
"""Handlers of kinds that are never stored, by group and plural."""


def standard(ctx: Context, kind: Kind) -> Awaitable[Reply | web.StreamResponse]:
    """The handler of a subresource that reads and writes the object itself, within the subresource's rules."""
    return VERBS[ctx.info.verb](ctx, kind)


@dataclass(frozen=True, slots=True)
class Subresource:
    """A path below an object, with the verbs that it serves."""

    name: str
    verbs: tuple[str, ...]
    handler: Handler
    """`standard` serves get, update and patch of the object. Another handler refuses by an error of `kapi.errors`."""
    rules: UpdateRules = MAIN_RESOURCE_RULES
    """What a write may change: `MAIN_RESOURCE_RULES`, `STATUS_RULES`, or a `Part`."""
    body: Resource | None = None
    """The type of the subresource's request body, if that is not the object itself."""
    is_proxy: bool = False
    """Whether the subresource also serves the paths below it, and OPTIONS, for which discovery has no verb."""


def _connection(name: str, handler: Handler, options_kind: str, options_of: connect.OptionsOf) -> Subresource:
    body = Resource('', 'v1', name, options_kind)
    return Subresource(name, ('create', 'get'), connect.admitted(handler, body, options_of), body=body)


def _proxy(options_kind: str) -> Subresource:
    connection = _connection('proxy', proxy.proxy, options_kind, connect.proxy_options)
    return replace(connection, verbs=('create', 'delete', *READ_WRITE), is_proxy=True)


SUBRESOURCES: Mapping[tuple[str, str], tuple[Subresource, ...]] = {
    ('', 'pods'): (
        _connection('attach', streams.stream, 'PodAttachOptions', connect.process_options),
        Subresource('binding', ('create',), binding.bind, body=binding.BINDINGS.resource),
        Subresource('ephemeralcontainers', READ_WRITE, standard, parts.EPHEMERAL_CONTAINERS),
        Subresource('eviction', ('create',), eviction.evict, body=eviction.EVICTIONS.resource),
        _connection('exec', streams.stream, 'PodExecOptions', connect.process_options),
        Subresource('log', ('get',), log.log),
        _connection('portforward', streams.stream, 'PodPortForwardOptions', connect.port_options),
        _proxy('PodProxyOptions'),
        Subresource('resize', READ_WRITE, standard, parts.CONTAINER_RESOURCES),
    ),
    ('', 'namespaces'): (Subresource('finalize', ('update',), standard, parts.NAMESPACE_FINALIZERS),),
    ('', 'nodes'): (_proxy('NodeProxyOptions'),),
    ('', 'serviceaccounts'): (Subresource('token', ('create',), token.token, body=token.TOKEN_REQUESTS.resource),),
    ('', 'services'): (_proxy('ServiceProxyOptions'),),
    ('certificates.k8s.io', 'certificatesigningrequests'): (
        Subresource('approval', READ_WRITE, standard, STATUS_RULES),
    ),
}
"""The special subresources, by group and plural. A kind declares `status` and `scale` itself, as a CRD does."""

_STATUS = Subresource('status', READ_WRITE, standard, STATUS_RULES)


def subresources_of(kind: Kind) -> tuple[Subresource, ...]:
    return (*map(_generic, kind.subresources), *SUBRESOURCES.get((kind.resource.group, kind.resource.plural), ()))


def subresource_of(kind: Kind, name: str) -> Subresource | None:
    for found in subresources_of(kind):
        if found.name == name:
            return found
    return None


def _generic(declared: StatusSubresource | ScaleSubresource) -> Subresource:
    if isinstance(declared, StatusSubresource):
        return _STATUS
    return Subresource(declared.name, declared.verbs, partial(scale.serve, declared), body=SCALE_KIND.resource)
