"""Writes that wait for the end of the event-loop iteration, on transports in memory."""

import asyncio
import random
from unittest.mock import Mock, call

from kingress.proxy.http1_client import Http1Client
from kingress.proxy.pool import BackendPool
from kingress.proxy.session import ListenerState, Session
from kingress.routing.table import Backend, HostRules, PortSite, RoutingRule

GET = b'GET %b HTTP/1.1\r\nHost: x\r\n\r\n'


def connected() -> tuple[Http1Client, Mock, BackendPool]:
    """A client for which `/a` has a backend, and its transport."""
    pool = BackendPool(lambda service, port: [('backend', 80)], None)
    paths = HostRules()
    transport = Mock(is_closing=bool)
    paths.add('prefix', b'/a', RoutingRule((Backend('s'),)))
    listener = ListenerState(PortSite({b'': {b'': paths}}), pool, random.Random(0))
    return Http1Client(Session(listener, '', False, b'', b''), transport), transport, pool


async def test_a_response_waits_for_the_end_of_the_iteration_unless_the_connection_ends():
    for then in (None, Http1Client.eof_received, Http1Client.abort):
        client, transport, _ = connected()
        client.data_received(GET % b'/')
        assert not transport.mock_calls
        if then is None:
            await asyncio.sleep(0)
        else:
            then(client)
        name, [data], _ = transport.mock_calls[0]
        assert (name, data[:12]) == ('write', b'HTTP/1.1 404')
        await asyncio.sleep(0)
        assert transport.write.call_count == 1


async def test_a_client_whose_socket_fills_while_the_backend_is_connected_throttles_it():
    client, _, pool = connected()
    backend = Mock()
    opened = asyncio.Event()

    async def open_(*arguments) -> Mock:
        opened.set()
        return backend

    pool.open = open_
    client.data_received(GET % b'/a')
    client.pause_writing()
    await opened.wait()
    assert backend.throttle.mock_calls == [call(True)]
