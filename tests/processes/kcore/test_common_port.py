"""Several acceptors take connections from one queue."""

import asyncio
import socket
from contextlib import ExitStack, closing

import pytest

from kcore import tasks
from kcore.env import common_port
from kcore.env.common_port import HOST, open_common_port
from tests.support.ports import free_port

pytestmark = pytest.mark.needs('linux')


async def expect_all_connections(acceptor):
    for _ in range(20):
        with socket.create_connection(acceptor.address):
            (await asyncio.wait_for(acceptor.accept(), 30)).close()


async def test_one_acceptor_gets_all_connections_while_the_others_take_none():
    port = free_port()
    first, *others = await asyncio.gather(*(open_common_port(port, lambda: True) for _ in range(3)))
    first.close()
    others.append(await open_common_port(port, lambda: True))
    for acceptor in others:
        with closing(acceptor):
            await expect_all_connections(acceptor)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOST, port))


async def test_an_unfit_acceptor_takes_connections_only_if_no_other_does(monkeypatch):
    port = free_port()
    with ExitStack() as stack:
        unfit = stack.enter_context(closing(await open_common_port(port, lambda: False)))
        fit = stack.enter_context(closing(await open_common_port(port, lambda: True)))
        monkeypatch.setattr(common_port, 'HESITATION_S', 600)
        waiting = asyncio.create_task(unfit.accept())
        await expect_all_connections(fit)
        await tasks.stop(waiting)
        monkeypatch.setattr(common_port, 'HESITATION_S', 0)
        await expect_all_connections(unfit)


async def test_it_starts_beside_a_listener_that_offers_no_socket():
    with (
        socket.create_server((HOST, free_port()), reuse_port=True) as older,
        closing(await open_common_port(older.getsockname()[1], lambda: True)) as acceptor,
    ):
        older.close()
        await expect_all_connections(acceptor)
