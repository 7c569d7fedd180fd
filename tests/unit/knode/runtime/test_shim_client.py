"""The agent's connection to a shim, on the event loop of real processes."""

import asyncio
import socket

import pytest

from knode.runtime.shim_client import ShimConnection
from tests.support import loops

PATIENCE_S = 30


@pytest.mark.parametrize('turns', [1, 2, 3, 4])
def test_a_connection_that_is_cancelled_while_it_is_made_is_closed_once(turns):
    async def cancel(sock):
        connecting = asyncio.create_task(ShimConnection.born(sock))
        for _ in range(turns):
            await asyncio.sleep(0)
        connecting.cancel()
        await asyncio.wait([connecting])
        assert connecting.cancelled()

    agent, shim = socket.socketpair()
    with agent, shim:
        loops.run(cancel(agent))
        assert agent.detach() == -1, 'the socket would close the descriptor again'
        shim.settimeout(PATIENCE_S)
        assert shim.recv(1) == b''
