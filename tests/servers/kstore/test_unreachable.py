"""What a client says when no member serves it."""

import asyncio

import pytest

from kcore.sim import World
from kstore.client import StoreClient
from kstore.errors import Unreachable
from kstore.wire import refusal

ENDPOINT = '127.0.0.1', 2390
SILENCE = 'no member of the store answers at 127.0.0.1:2390'


def error_of(farewell, *, is_started=True, then_stops=False):
    """The error of a read at a server that sends these bytes and closes each connection."""

    class Server(asyncio.Protocol):
        def connection_made(self, transport):
            transport.write(farewell)
            transport.close()

    async def main():
        server = await world.host(ENDPOINT[0]).env.net.listen(Server, *ENDPOINT)
        if then_stops:
            asyncio.get_running_loop().call_later(0.5, server.close)
        client = StoreClient([ENDPOINT], world.host('client').env, deadline_s=2.0)
        if is_started:
            await client.start()
        with pytest.raises(Unreachable) as raised:
            await client.get(b'a')
        await client.close()
        errors.append(str(raised.value))

    errors = []
    world = World(1)
    world.run(main())
    return errors[0]


def test_a_server_that_hangs_up_without_a_word_may_want_tls():
    assert error_of(b'').startswith(f'{SILENCE}: it closes the connection at once, as a store does that wants TLS')


def test_a_server_that_has_given_a_reason_or_has_stopped_since_is_not_said_to_want_tls():
    assert 'TLS' not in error_of(refusal('no room'))
    assert error_of(b'', then_stops=True) == SILENCE


def test_a_client_that_was_not_started_says_so():
    assert error_of(b'', is_started=False) == 'the client was not started: use it in an `async with` block'
