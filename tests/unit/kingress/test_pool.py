"""A backend's share of the requests in flight."""

import asyncio
import contextlib
import socket
from unittest.mock import Mock

import pytest

from kingress.proxy.pool import BackendPool, NoRoom
from kingress.routing.table import Backend, BackendProtocol


def has_room(pool: BackendPool, backend: Backend) -> bool:
    try:
        pool.check_share(backend)
    except NoRoom:
        return False
    return True


@pytest.mark.parametrize(('http2', 'connections'), [(False, 3), (True, 1)], ids=['http1', 'http2'])
async def test_each_request_counts_once_towards_the_share_whatever_carries_it(http2: bool, connections: int):
    async def dial(host: str, port: int, kind: socket.SocketKind) -> socket.socket:
        dialled.append(socket.create_connection((host, port)))
        dialled[-1].setblocking(False)
        return dialled[-1]

    dialled = []
    backend = Backend('default/web', wire=BackendProtocol(http2=http2))
    with socket.create_server(('127.0.0.1', 0)) as silent:
        address = silent.getsockname()
        with contextlib.closing(BackendPool(lambda service, port: [address], dial)) as pool:
            pool.share_max = 3
            room = [has_room(pool, backend)]
            for _ in range(3):
                if not pool.take(address, backend.wire, Mock()):
                    await pool.open(address, backend.wire, Mock(), 0)
                room.append(has_room(pool, backend))
        await asyncio.sleep(0)  # the loop closes the sockets in its next turn
    assert (room, len(dialled)) == ([True, True, True, False], connections)
