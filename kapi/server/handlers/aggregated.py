"""Forwards a request to an aggregated API server, with the user's identity in the front proxy's headers.

Source: kube-aggregator pkg/apiserver/handler_proxy.go; apimachinery pkg/util/proxy.
"""

import re
import ssl
import string
from urllib.parse import quote, urlsplit

import aiohttp
import structlog
from aiohttp import web
from multidict import CIMultiDict

from kapi.aggregation.aggregator import AggregatedApi
from kapi.authn.user import User
from kapi.backends import EndpointUnknown
from kapi.server.context import Context
from kapi.server.relay import end_to_end, forwarded, pass_back, while_connected
from kapi.waits import waiting_for
from kcore.network.http import VERBATIM_OPTIONS
from kcore.network.served_request import send_continue

log = structlog.get_logger('kapi.aggregation')

_IDENTITY = re.compile(r'x-remote-(user|uid|group|extra-.*)', re.IGNORECASE)
_BREAKS_PARAMETER = re.compile(r';|%(?![0-9A-Fa-f]{2})')
"""Go drops a query parameter that has one of these. That could be the selector for which a list was authorized."""
REDIRECTED = 'the backend attempted to redirect this request, which is not permitted'


def forwarded_headers(given: CIMultiDict[str], user: User) -> CIMultiDict[str]:
    """The headers for the aggregated server: the client's without its credentials, plus the user's identity."""
    kept = CIMultiDict((k, v) for k, v in end_to_end(given).items() if not _IDENTITY.fullmatch(k))
    kept['X-Remote-User'] = user.name
    if user.uid:
        kept['X-Remote-Uid'] = user.uid
    for group in user.groups:
        kept.add('X-Remote-Group', group)
    for key, values in user.extra.items():
        for value in values:
            kept.add(f'X-Remote-Extra-{quote(key, safe="")}', value)
    return kept


async def proxy(ctx: Context, remote: AggregatedApi) -> web.StreamResponse:
    """Forward the request to the server behind an APIService. The response is 503 if that cannot be reached.

    Raises TooManyRequests.
    """
    if not remote.available:
        return _unavailable(ctx, 'service unavailable')
    with waiting_for(f'the API {remote.name}'):
        async with while_connected(ctx.raw):
            return await _forward(ctx, remote)


async def _forward(ctx: Context, remote: AggregatedApi) -> web.StreamResponse:
    raw = ctx.raw
    transport = ctx.server.transport
    target = _as_authorized(raw.rel_url.raw_path_qs)
    try:
        host = urlsplit(transport.url(remote.backend, '')).netloc
        headers = forwarded_headers(forwarded(raw), ctx.user)
        headers['X-Forwarded-Host'] = host
        headers['X-Forwarded-Proto'] = raw.scheme
        headers['X-Forwarded-Uri'] = raw.rel_url.raw_path
        headers['Audit-Id'] = ctx.audit_id
        send_continue(raw)
        body = raw.content if raw.can_read_body else None
        if body is not None and raw.content_length is not None:
            headers['Content-Length'] = str(raw.content_length)
        async with transport.stream(
            remote.backend, raw.method, target, headers, data=body, **VERBATIM_OPTIONS
        ) as answer:
            if 300 <= answer.status < 400 and answer.headers.get('Location'):
                # The client would follow it, and show its credentials there.
                return web.Response(status=502, text=REDIRECTED, headers={'Audit-Id': ctx.audit_id})
            passed = end_to_end(answer.headers)
            passed['Audit-Id'] = ctx.audit_id
            return await pass_back(ctx, answer, passed)
    except (EndpointUnknown, ssl.SSLError, aiohttp.ClientConnectionError, OSError) as e:
        log.warning('an aggregated server was not reached', apiservice=remote.name, err=str(e))
        return _unavailable(ctx, f'error trying to reach service: {e}')


def _as_authorized(target: str) -> str:
    """A request target with only that quoted which cannot stand in a request line, or which Go would misread."""
    path, mark, query = quote(target, safe=string.punctuation, errors='surrogateescape').partition('?')
    return path + mark + _BREAKS_PARAMETER.sub(lambda found: quote(found[0]), query)


def _unavailable(ctx: Context, why: str) -> web.Response:
    """A 503 in plain text, as upstream's. Clients then show their own words for that code."""
    return web.Response(
        status=503, text=f'{why}\n', headers={'Audit-Id': ctx.audit_id, 'X-Content-Type-Options': 'nosniff'}
    )
