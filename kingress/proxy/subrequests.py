"""Requests that the proxy sends on its own behalf, such as those to an authentication service."""

import asyncio
from dataclasses import replace

from kingress.proxy.exchange import Exchange
from kingress.proxy.session import IDLE_S, ListenerState, Session
from kingress.routing.messages import Request, Response
from kingress.routing.table import RoutingRule


class _Asker:
    """The client of a subrequest. It keeps the head of the response."""

    def __init__(self) -> None:
        self.head: asyncio.Future[Response] = asyncio.get_running_loop().create_future()

    def begin(self, message: Response) -> None:
        if not self.head.done():
            self.head.set_result(message)

    send = begin

    def throttle(self, on: bool) -> None:
        """Do nothing: a subrequest has no body."""

    def invite(self) -> None:
        """Do nothing: a subrequest has no body."""

    def abort(self) -> None:
        """Do nothing: an exchange aborts only after the head."""


async def ask(listener: ListenerState, request: Request, rule: RoutingRule) -> Response:
    """Send a request by a rule, and return the head of the response. A failure is a response of the proxy."""
    asker = _Asker()
    exchange = Exchange(Session(listener, request.client, request.tls, b'', b'', request.certificate), asker, request)
    try:
        exchange.follow(replace(rule, limits=replace(rule.limits, total_s=rule.limits.read_s or IDLE_S)))
        return await asker.head
    finally:
        exchange.cancel()
