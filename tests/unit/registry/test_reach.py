"""A slow network is not taken for none."""

import asyncio
import errno
import socket
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kcore.sim import World
from knode.images.registry.hosts import Hosts
from knode.images.registry.reach import Reach

FOUND = [(0, socket.SOCK_STREAM, 0, '', ('127.0.0.1', 0))]
TEMPORARY = socket.gaierror(socket.EAI_AGAIN, 'Temporary failure in name resolution')
UNKNOWN = socket.gaierror(socket.EAI_NONAME, 'Name or service not known')
NO_ROUTE = OSError(errno.ENETUNREACH, 'Network is unreachable')
CONNECTED = (Mock(), None)


def answering(answers):
    """A coroutine function that gives these answers in turn, each after its seconds."""
    waiting = list(answers)

    async def call(*_, **__):
        seconds, answer = waiting.pop(0)
        await asyncio.sleep(seconds)
        if isinstance(answer, Exception):
            raise answer
        return answer

    return call


@pytest.mark.parametrize(
    ('lookups', 'connection', 'reason', 'seconds'),
    [
        pytest.param([(5, FOUND)], (0, CONNECTED), '', 5, id='one lost question'),
        pytest.param([(10, TEMPORARY), (0, FOUND)], (0, CONNECTED), '', 10.5, id='the resolver gives up once'),
        pytest.param([(0, FOUND)], (7, CONNECTED), '', 7, id='three lost SYNs'),
        pytest.param([(0, TEMPORARY)] * 2, None, str(TEMPORARY), 0.5, id='no network'),
        pytest.param([(0, UNKNOWN)], None, str(UNKNOWN), 0, id='an unknown name'),
        pytest.param([(0, FOUND)], (0, NO_ROUTE), str(NO_ROUTE), 0, id='no route'),
        pytest.param([(0, FOUND)], (999, CONNECTED), 'no answer', 15, id='a firewall drops all'),
    ],
)
def test_silence_gets_time_and_a_refusal_counts_at_once(monkeypatch, lookups, connection, reason, seconds):
    world = World(1)
    env = SimpleNamespace(clock=world.clock, net=SimpleNamespace(connect=answering([connection])))
    monkeypatch.setenv('NO_PROXY', '*')

    async def ask():
        monkeypatch.setattr(asyncio.get_running_loop(), 'getaddrinfo', answering(lookups))
        return await Reach(env, Hosts()).why_not('r.test')

    began = world.clock.monotonic()
    assert world.run(ask()).removeprefix('registry r.test cannot be reached: ') == reason
    assert world.clock.monotonic() - began == pytest.approx(seconds, abs=0.1)
