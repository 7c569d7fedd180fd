"""A client's request for an upgrade, passed on to another server; after its 101 only bytes pass."""

import asyncio
import contextlib
import ssl
from collections.abc import Iterable, Iterator

from aiohttp import web
from yarl import URL

from kapi.server import audit
from kapi.server.context import Context
from kapi.server.relay import HOP_BY_HOP
from kcore.env.net import Network
from kcore.ip import join_address
from kcore.network import switching
from kcore.network.served_request import HttpRequest
from kcore.network.websocket_frames import sizes_of

ANSWER_TIMEOUT_S = 30.0
"""How long the other server may take to accept the upgrade, and again to send the text of a refusal."""
REFUSAL_BYTES_MAX = 64 * 1024
"""The longest refusal that is passed on; the rest is cut."""
UPGRADES = frozenset({'websocket', 'spdy/3.1'})
"""The only protocols for which an upgrade is requested on a client's behalf. `h2c` is hop-by-hop."""


class Unreached(Exception):
    """The server to which an upgrade is relayed did not answer."""


def wanted(raw: HttpRequest) -> bool:
    return raw.headers.get('Upgrade', '').lower() in UPGRADES


def address_of(url: URL, tls: ssl.SSLContext) -> switching.Address:
    """The address to dial for a URL. `tls` is used for https."""
    assert url.host, 'a target has a host'
    return switching.Address(url.host, url.port or 443, tls if url.scheme == 'https' else None)


async def through(
    ctx: Context,
    address: switching.Address,
    target: str,
    headers: Iterable[tuple[str, str]],
    net: Network | None = None,
) -> web.StreamResponse:
    """Relay an upgrade until either side closes. A refusal is passed back as it is. Raises Unreached."""
    assert isinstance(ctx.raw, web.BaseRequest), 'HTTP/2 refuses the header Upgrade'
    host = join_address(address.host, address.port)
    sent = list(headers)
    if not any(name == 'Host' for name, _ in sent):
        sent.insert(0, ('Host', host))
    if ctx.raw.method == 'POST':
        sent.append(('Content-Length', '0'))
    try:
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            answer = await switching.dial_upgrade(net or ctx.server.env.net, address, (ctx.raw.method, target), sent)
    except (OSError, TimeoutError, switching.UpgradeError) as e:
        why = str(e) or 'no answer in time'
        raise Unreached(f'dial tcp {host}: {why}') from e
    try:
        if answer.status != 101:
            return await _refusal(answer)
        audit.started(ctx, answer.status)
        client = await switching.take_over(ctx.raw, answer.headers.items())
        framed = answer.headers.get('Upgrade', '').lower() == 'websocket'
        await switching.join(client, answer.connection, split=Frames().split if framed else None)
    finally:
        answer.connection.close()
    return switching.UpgradedResponse()


async def _refusal(answer: switching.Answer) -> web.Response:
    body = b''
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            body = await answer.body(REFUSAL_BYTES_MAX)
    kept = {k: v for k, v in answer.headers.items() if k.lower() not in HOP_BY_HOP}
    return web.Response(status=answer.status, body=body, headers=kept)


class Frames:
    """Cuts a WebSocket's bytes where frames end, so that no TLS record holds two.

    The official Python client reads one frame and then polls its socket. It would not see the rest of a record.
    """

    def __init__(self) -> None:
        self._head = b''
        self._left = 0
        """Bytes of the present frame's payload that are still to come."""

    def split(self, data: bytes) -> Iterator[bytes]:
        start = at = 0
        while at < len(data):
            if not self._left:
                self._head += data[at : at + 1]
                at += 1
                sizes = sizes_of(self._head)
                if sizes is None:
                    continue
                self._head = b''
                _, self._left = sizes
            step = min(self._left, len(data) - at)
            at = at + step
            self._left = self._left - step
            if not self._left:
                yield data[start:at]
                start = at
        if start < len(data):
            yield data[start:]
