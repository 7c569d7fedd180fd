"""Paths that name no resource: discovery, version, health, OpenAPI, metrics."""

import platform
from datetime import timedelta

import orjson
from aiohttp import web

from kapi.errors import MethodNotAllowed, NotAcceptable, UnknownPath
from kapi.flow import dump
from kapi.registry.options import text
from kapi.server import members, openapiv2, openid
from kapi.server.context import Context, Reply
from kapi.server.discovery import asked_version, unknown_path
from kapi.server.health import health
from kapi.server.lists import CHUNK_BYTES, in_chunks
from kapi.server.negotiation import JSON
from kapi.server.zpages import zpage
from kcore.features import zpages
from kcore.features.gates import RELEASE_HEADER, Gates
from kcore.meta.objects import Obj
from kcore.meta.times import format_micro
from kcore.metrics import CONTENT_TYPE, scrape

_ARCHITECTURE = {'x86_64': 'amd64', 'aarch64': 'arm64'}.get(platform.machine(), platform.machine())
HEALTH = ('/healthz', '/livez', '/readyz')
METRICS = ('/metrics', '/metrics/slis')
TAKE_TRAILING_SLASH = ('/api', '/openapi', '/version', *HEALTH, *openid.PATHS)
"""The prefixes of the paths that may end in a slash. Elsewhere, the right to `/metrics/*` would open `/metrics`."""
FAR_FUTURE = 'Fri, 31 Dec 2094 23:59:59 GMT'


async def nonresource(ctx: Context) -> Reply | web.StreamResponse:
    """Serve a path that names no resource. Raises UnknownPath, MethodNotAllowed, NotAcceptable."""
    path = ctx.info.path.rstrip('/') or '/'
    if path != ctx.info.path and not path.startswith(TAKE_TRAILING_SLASH):
        raise unknown_path(ctx.info.path)
    if ctx.raw.method not in ({'GET'} if path == '/version' else {'GET', 'HEAD'}):
        raise MethodNotAllowed if _known(ctx, path) else unknown_path(path)
    if path == '/version':
        gates = ctx.server.gates
        return Reply(orjson.dumps(_version(gates), option=orjson.OPT_INDENT_2), headers={RELEASE_HEADER: gates.text})
    if path.startswith(HEALTH):
        checks = ctx.server.ready_checks if path.startswith('/readyz') else ctx.server.live_checks
        return await health(path, ctx.info.query, checks, ctx.server.metrics.health)
    if path in zpages.paths(ctx.server.gates):
        return zpage(ctx, path)
    if path.startswith(dump.PREFIX):
        return _dump(ctx, path.removeprefix(dump.PREFIX))
    if path in {members.PATH, members.WATCH_PATH}:
        return await members.members(ctx)
    if path in METRICS:
        return await _metrics(ctx, path)
    if path in openid.PATHS:
        return openid.document(path, ctx.server.tokens)
    if path == '/openapi/v3' or path.startswith('/openapi/v3/'):
        return await _openapi(ctx, path)
    if path == '/openapi/v2':
        return await _openapi_v2(ctx)
    if path in {'/api', '/apis'}:
        version = asked_version(ctx.raw.headers.get('Accept', ''))
        if version:
            return _aggregated(ctx, path, version)
    document = ctx.server.discovery.legacy(path)
    if document is not None:
        return Reply(document)
    if path == '/':
        return Reply(orjson.dumps({'paths': _paths(ctx)}))
    raise unknown_path(path)


def _version(gates: Gates) -> Obj:
    return {
        'major': '1',
        'minor': str(gates.minor),
        'emulationMajor': '1',
        'emulationMinor': str(gates.minor),
        'minCompatibilityMajor': '1',
        'minCompatibilityMinor': str(gates.minor - 1),
        'gitVersion': f'v{gates.version}',
        'gitCommit': '0' * 40,  # clients expect hexadecimal digits, and an installed package has no commit
        'gitTreeState': 'clean',
        'buildDate': '2025-05-15T00:00:00Z',
        'goVersion': f'python{platform.python_version()}',
        'compiler': platform.python_implementation().lower(),
        'platform': f'{platform.system().lower()}/{_ARCHITECTURE}',
    }


async def _metrics(ctx: Context, path: str) -> Reply:
    metrics = ctx.server.metrics
    body = await scrape(metrics.registry if path == '/metrics' else metrics.health.registry)
    return Reply(in_chunks(body, CHUNK_BYTES), content_type=CONTENT_TYPE)


def _dump(ctx: Context, what: str) -> Reply:
    """Serve one of the debug tables of API Priority and Fairness. Raises UnknownPath."""
    fair = ctx.server.fairness
    clock = ctx.server.env.clock
    fair.refresh()
    shown = list(fair.levels.values())
    match what:
        case 'dump_priority_levels':
            rows = dump.levels(shown, fair.counts())
        case 'dump_queues':
            rows = dump.queues(shown)
        case 'dump_requests':
            now = clock.monotonic()
            wall = clock.wall()
            rows = dump.requests(shown, lambda since: format_micro(wall - timedelta(seconds=now - since)))
        case _:
            raise UnknownPath(ctx.info.path)
    return Reply(dump.table(rows).encode(), content_type='text/plain; charset=utf-8')


def _known(ctx: Context, path: str) -> bool:
    return path in {'/version', *METRICS, *HEALTH} or ctx.server.discovery.legacy(path) is not None


def _paths(ctx: Context) -> list[str]:
    found = ['/api', '/apis', *HEALTH, *METRICS, '/openapi/v2', '/openapi/v3', '/version']
    found += zpages.paths(ctx.server.gates)
    for kind in ctx.server.catalog:
        r = kind.resource
        found += [f'/apis/{r.group}', f'/apis/{r.group}/{r.version}'] if r.group else [f'/api/{r.version}']
    return sorted(set(found))


def _aggregated(ctx: Context, path: str, version: str) -> Reply:
    body, etag = ctx.server.discovery.aggregated(path, version)
    content_type = f'application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList'
    headers = {'ETag': etag, 'Vary': 'Accept', 'Cache-Control': 'public'}
    if ctx.raw.headers.get('If-None-Match') == etag:
        return Reply(b'', 304, content_type, headers)
    return Reply(body, 200, content_type, headers)


async def _openapi_v2(ctx: Context) -> Reply:
    """The OpenAPI v2 document, as JSON or protobuf, whichever the client prefers. Raises NotAcceptable."""
    media = openapiv2.content_type_for(ctx.raw.headers.get('Accept', ''))
    if media is None:
        raise NotAcceptable(f'only the following media types are accepted: {JSON}, {openapiv2.MEDIA_TYPE}')
    body, digest = await ctx.server.openapi.v2(protobuf=media != JSON)
    etag = f'"{digest}"'
    headers = {'ETag': etag, 'Vary': 'Accept'}
    if ctx.raw.headers.get('If-None-Match') == etag:
        return Reply(b'', 304, media, headers)
    return Reply(in_chunks(body), content_type=media, headers=headers)


async def _openapi(ctx: Context, path: str) -> Reply:
    openapi = ctx.server.openapi
    name = path.removeprefix('/openapi/v3').strip('/')
    if not name:
        return Reply(await openapi.index())
    found = await openapi.v3(name)
    if found is None:
        raise UnknownPath(path)
    body, digest = found
    etag = f'"{digest}"'
    headers = {'ETag': etag, 'Vary': 'Accept'}
    if text(ctx.info.query, 'hash') == digest:
        headers |= {'Cache-Control': 'public, immutable', 'Expires': FAR_FUTURE}
    if ctx.raw.headers.get('If-None-Match') == etag:
        return Reply(b'', 304, headers=headers)
    return Reply(in_chunks(body), headers=headers)
