"""Admission of connections: exec, attach, port-forward and proxy present their query as an options object."""

from collections.abc import Callable

from aiohttp import web

from kapi.registry.kind import Kind
from kapi.registry.options import query_flag, text
from kapi.requestinfo import RequestInfo
from kapi.server.context import Context, Handler, Reply
from kapi.server.handlers.admit import attributes_of
from kapi.storage.codec import clone
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

OptionsOf = Callable[[RequestInfo], Obj]


def admitted(handler: Handler, body: Resource, options_of: OptionsOf) -> Handler:
    """Wrap `handler` in admission, which may refuse the connection or change its options."""

    async def connect(ctx: Context, kind: Kind) -> Reply | web.StreamResponse:
        options = {'apiVersion': body.api_version, 'kind': body.kind, **options_of(ctx.info)}
        changed = clone(options)
        attributes = attributes_of(ctx, kind, body, changed, operation='CONNECT')
        await ctx.server.admission.mutate(attributes)
        await ctx.server.admission.validate(attributes)
        if changed != options:
            rest = changed.get('path', '').removeprefix('/')
            ctx.info = ctx.info._replace(query=_query_of(changed), rest=rest)
        return await handler(ctx, kind)

    return connect


def _query_of(options: Obj) -> dict[str, list[str]]:
    return {
        key: [
            str(v).lower() if isinstance(v, bool) else str(v) for v in (value if isinstance(value, list) else [value])
        ]
        for key, value in options.items()
        if value and key not in {'apiVersion', 'kind', 'path'}
    }


def proxy_options(info: RequestInfo) -> Obj:
    return {'path': f'/{info.rest}'} if info.rest else {}


def port_options(info: RequestInfo) -> Obj:
    ports = [int(p) for value in info.query.get('ports') or () for p in value.split(',') if p.isdecimal()]
    return {'ports': ports} if ports else {}


def process_options(info: RequestInfo) -> Obj:
    """The options object of an exec or an attach."""
    found: Obj = {k: True for k in ('stdin', 'stdout', 'stderr', 'tty') if query_flag(info.query, k)}
    container = text(info.query, 'container')
    if container:
        found['container'] = container
    command = list(info.query.get('command') or ())
    if command:
        found['command'] = command
    return found
