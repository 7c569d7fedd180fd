"""Pipes and terminals are awaited without a thread."""

import asyncio
import os

from knode.server.streams import fds


async def test_a_read_of_an_empty_pipe_waits_for_data():
    source, sink = os.pipe2(os.O_NONBLOCK)
    with open(source, 'rb'), open(sink, 'wb'):
        asyncio.get_running_loop().call_soon(os.write, sink, b'late')
        assert await fds.read(source) == b'late'


def test_a_terminal_gets_its_width_and_height():
    outer, inner = os.openpty()
    with open(outer, 'rb'), open(inner, 'rb'):
        fds.resize(outer, 120, 40)
        assert os.get_terminal_size(inner) == (120, 40)
