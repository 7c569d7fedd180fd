"""Runs a single exec, HTTP or TCP check, and returns whether it passed, with the message of a failure.

Source: pkg/probe/{http,tcp,exec}; the texts are what `kubectl describe` is known to show.
"""

import asyncio
import socket
import ssl
from collections.abc import Mapping

import aiohttp
from multidict import CIMultiDict
from yarl import URL

from kcore.env import Env
from kcore.features.gates import DEFAULT, Gates
from kcore.ip import join_address
from kcore.meta.objects import Obj
from kcore.network import http
from knode.node.errors import NodeError, os_text
from knode.pods.probes.urls import request_target, split_reference

Outcome = tuple[bool, str]
"""Whether a check passed, and a message. The message of a check that passed is a warning."""

BODY_BYTES_MAX = 10 * 1024
"""The most bytes that an HTTP probe reads of a response's body."""
REDIRECTS = frozenset({301, 302, 303, 307, 308})
REDIRECTS_MAX = 10
"""The most redirects that an HTTP probe follows before it fails."""
_NO_TIMEOUT = aiohttp.ClientTimeout()
"""Turns off aiohttp's timeouts, because the probe's own deadline also covers connecting."""
NOT_TLS = frozenset({'WRONG_VERSION_NUMBER', 'RECORD_LAYER_FAILURE'})
"""The reasons with which the releases of OpenSSL refuse an answer in plain text."""


class NoResponse(NodeError):
    """An HTTP request got no response. The message is worded as by Go's client."""


class PlainResponse(NoResponse):
    """An HTTPS request was answered without TLS."""


async def tcp_connect(env: Env, host: str, port: int, timeout_s: float) -> Outcome:
    try:
        async with asyncio.timeout(timeout_s):
            transport, _ = await env.net.connect(asyncio.Protocol, host, port)
    except TimeoutError:
        return False, f'dial tcp {join_address(host, port)}: i/o timeout'
    except OSError as e:
        return False, f'dial tcp {join_address(host, port)}: {_os_text(e)}'
    transport.abort()
    return True, ''


async def http_get(env: Env, get: Obj, host: str, port: int, timeout_s: float, *, gates: Gates = DEFAULT) -> Outcome:
    """Run an HTTP check, which passes on 200 to 399 and on a redirect to another host. TLS is not verified."""
    try:
        status, body = await request(env, get, host, port, timeout_s, agent=user_agent(gates))
    except NoResponse as e:
        return False, str(e)
    if 300 <= status < 400:
        return True, f'Probe terminated redirects, Response body: {body}'
    return (True, '') if 200 <= status < 300 else (False, f'HTTP probe failed with statuscode: {status}')


async def request(env: Env, get: Obj, host: str, port: int, timeout_s: float | None, *, agent: str) -> tuple[int, str]:
    """Send the request of an `httpGet`, and return the response's status and body. Raises NoResponse."""
    scheme = (get.get('scheme') or 'HTTP').lower()
    url = f'{scheme}://{join_address(host, port)}{request_target(get.get("path") or "")}'
    try:
        async with http.session(env, idle_s=0, **http.VERBATIM_OPTIONS) as session, asyncio.timeout(timeout_s):
            return await _follow(session, URL(url, encoded=True), _headers(get, agent))
    except TimeoutError as e:
        why = 'context deadline exceeded (Client.Timeout exceeded while awaiting headers)'
        raise NoResponse(f'Get "{url}": {why}') from e
    except aiohttp.ClientConnectorError as e:
        if isinstance(e.os_error, ssl.SSLError) and e.os_error.reason in NOT_TLS:
            raise PlainResponse(f'Get "{url}": http: server gave HTTP response to HTTPS client') from e
        raise NoResponse(f'Get "{url}": dial tcp {join_address(host, port)}: {_os_text(e.os_error)}') from e
    except (aiohttp.ClientError, OSError, ValueError) as e:
        raise NoResponse(f'Get "{url}": {str(e) or "EOF"}') from e


def user_agent(gates: Gates) -> str:
    return f'kube-probe/{gates.release}'


def _headers(get: Obj, agent: str) -> CIMultiDict[str]:
    """The request headers of an HTTP check. Repeated names are all sent, and an empty value removes a default."""
    headers = CIMultiDict((h['name'].title(), h.get('value') or '') for h in get.get('httpHeaders') or ())
    for name, value in (('User-Agent', agent), ('Accept', '*/*')):
        if not headers.setdefault(name, value):
            del headers[name]
    return headers


async def _follow(session: aiohttp.ClientSession, url: URL, headers: Mapping[str, str]) -> tuple[int, str]:
    """Follow redirects within the first host, and return the last status and body."""
    host = url.host
    for _ in range(REDIRECTS_MAX):
        async with session.get(url, headers=headers, ssl=False, timeout=_NO_TIMEOUT, allow_redirects=False) as response:
            body = (await http.read_prefix(response, BODY_BYTES_MAX)).decode(errors='replace')
            target = response.headers.get('Location', '')
            if response.status not in REDIRECTS or not target:
                return response.status, body
            url = url.join(URL(''.join(split_reference(target)), encoded=True))
            if url.host != host:
                return response.status, body
    raise ValueError(f'stopped after {REDIRECTS_MAX} redirects')


def _os_text(e: OSError) -> str:
    return 'lookup: no such host' if isinstance(e, socket.gaierror) else f'connect: {os_text(e)}'
