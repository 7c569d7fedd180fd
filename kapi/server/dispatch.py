"""Routes a parsed request to the handler of its verb or subresource. Unknown ones get 404 or 405."""

from kapi import addons
from kapi.crd.strategy import CRD_TERMINATING_MESSAGE
from kapi.errors import BadRequest, MethodNotAllowed, NotFound
from kapi.registry.kind import Kind
from kapi.server import helm
from kapi.server.context import Context, Handler
from kapi.server.discovery import unknown_path
from kapi.server.handlers import catchup, history, release, texts
from kapi.server.handlers.aggregated import proxy
from kapi.server.negotiation import PROTOBUF
from kapi.server.nonresource import nonresource
from kapi.server.respond import narrow_form
from kapi.server.routes import COMPUTED, VERBS, subresource_of
from kcore.contracts.catchup import CAUGHT_UP_PATH
from kcore.features import ungated
from kcore.features.choice import RELEASE_PATH
from kcore.logql.model import API as LOKI_API
from kcore.meta.names import path_segment


async def dispatch(ctx: Context) -> None:
    """Find and run the request's handler, and set `ctx.reply`.

    Raises UnknownPath, MethodNotAllowed, and whatever the handler raises.
    """
    info = ctx.info
    server = ctx.server
    if server.custom.is_behind:
        await server.custom.sync()
    if ctx.user_agent.startswith(helm.AGENT):
        ctx.hides_built_ins = server.helm.hides(ctx.raw.get_extra_info('peername'), info)
    past = 'asOf' in info.query and info.subresource != 'proxy'
    if ctx.remote is not None:
        if past and not info.subresource:
            raise BadRequest('the history does not record the objects of aggregated API servers')
        ctx.reply = await proxy(ctx, ctx.remote)
        return
    if info.path.startswith(history.PATHS):
        ctx.reply = await history.route(ctx)
        return
    if info.path.startswith(LOKI_API):
        from kapi.server.loki.api import loki  # noqa: PLC0415 — most clusters are never searched

        ctx.reply = await loki(ctx)
        return
    if not info.is_resource:
        if info.path.startswith(CAUGHT_UP_PATH):
            ctx.reply = await catchup.route(ctx)
            return
        if info.path.startswith(texts.PATH):
            ctx.reply = await texts.route(ctx)
            return
        ctx.reply = await (release.route if info.path.startswith(RELEASE_PATH) else nonresource)(ctx)
        return
    kind = server.catalog.find(info.group, info.version, info.plural)
    if kind is None and '.' in info.group:
        # Perhaps declared through another API server a moment ago.
        await server.custom.settle()
        kind = server.catalog.find(info.group, info.version, info.plural)
    if kind is None:
        raise unknown_path(info.path)
    ctx.kind = kind
    if ctx.form.media == PROTOBUF:
        narrow_form(ctx, kind)
    if kind.edition and server.custom.stranded:
        ctx.warnings += server.custom.report_stranded(kind.resource)
    if kind.deprecation:
        ctx.warnings.append(kind.deprecation)
        if not kind.edition:
            server.deprecated_uses.note(kind.resource, ctx.user.name, ctx.user_agent)
    _check_scope(ctx, kind)
    handler = _subresource_handler(ctx, kind) if info.subresource else _resource_handler(ctx, kind)
    unsafe = path_segment(info.name) if info.name else None
    if unsafe:
        raise BadRequest(f'Name parameter invalid: "{info.name}": {";".join(unsafe)}')
    if ctx.hides_built_ins and info.verb in {'get', 'delete'}:
        await _hide(ctx, kind)
    ctx.reply = await (history.as_of if past else handler)(ctx, kind)


async def _hide(ctx: Context, kind: Kind) -> None:
    """Raise NotFound if the request names an untouched built-in object."""
    await ctx.server.cache.fresh()
    entry = ctx.server.cache.peek(ctx.server.registry.key(kind, ctx.info.namespace, ctx.info.name))
    if entry is not None and addons.is_untouched(entry.glance()):
        raise NotFound.of(kind.resource, ctx.info.name)


def _unsupported(kind: Kind, verb: str) -> MethodNotAllowed:
    return MethodNotAllowed.on(kind.resource, verb) if kind.edition or verb == 'watch' else MethodNotAllowed()


def _resource_handler(ctx: Context, kind: Kind) -> Handler:
    info = ctx.info
    if info.verb == 'proxy' or (info.name and 'get' not in kind.verbs):
        raise unknown_path(info.path)
    if (info.name and info.verb == 'create') or (not info.name and info.verb in {'update', 'patch'}):
        raise MethodNotAllowed
    _check_method(ctx, kind)
    if info.verb not in kind.verbs:
        if not (kind.edition and info.verb == 'create'):
            raise _unsupported(kind, info.verb)
        if not ctx.server.gates.is_enabled(
            ungated.TERMINATING_CRD_FORBIDS_CREATES
        ):  # or else the strategy refuses it, by its name
            raise MethodNotAllowed(CRD_TERMINATING_MESSAGE)
    return COMPUTED.get((info.group, info.plural), VERBS)[info.verb]


def _check_method(ctx: Context, kind: Kind) -> None:
    """Refuse HEAD, and other methods than GET below `/watch/`. Only custom resources are routed by their verb alone."""
    if ctx.info.verb in {'get', 'list', 'watch'} and ctx.raw.method != 'GET' and not kind.edition:
        raise MethodNotAllowed


def _check_scope(ctx: Context, kind: Kind) -> None:
    """Refuse a path whose namespace does not fit the kind.

    The request was authorized in that namespace, so a Role there would otherwise reach a cluster-scoped object.
    """
    info = ctx.info
    if not kind.resource.namespaced:
        is_own_namespace = (info.group, info.plural, info.name) == ('', 'namespaces', info.namespace)
        if info.namespace and not is_own_namespace:
            raise unknown_path(info.path)
    elif not info.namespace:
        if info.name or info.verb == 'proxy':
            raise unknown_path(info.path)
        if info.verb not in {'list', 'watch'}:
            raise MethodNotAllowed


def _subresource_handler(ctx: Context, kind: Kind) -> Handler:
    """The handler of the request's subresource. This also sets `ctx.rules`."""
    info = ctx.info
    found = subresource_of(kind, info.subresource)
    if found is None or info.verb == 'watch' or (info.rest and not found.is_proxy):
        raise NotFound.of(kind.resource, info.name) if kind.edition else NotFound.route()
    if info.verb not in found.verbs and not (found.is_proxy and ctx.raw.method == 'OPTIONS'):
        raise _unsupported(kind, info.verb)
    if not found.is_proxy:
        _check_method(ctx, kind)
    ctx.rules = found.rules
    return found.handler
