"""How long the proxy keeps a session to a pod."""

import pytest

from kapi.server.workloads import IDLE_S, WorkloadConnections
from tests.support.kapi.cached import StoppedClock

ORIGIN = 'http://127.0.0.1:80'


@pytest.fixture
async def connections(env):
    made = WorkloadConnections(env)
    yield made
    await made.close()


@pytest.mark.parametrize(('uid', 'user', 'is_same'), [('a', 'ann', True), ('b', 'ann', False), ('a', 'bob', False)])
async def test_only_a_request_of_the_same_user_to_the_same_pod_gets_an_idle_session(
    connections, env, uid, user, is_same
):
    async with connections.session(env.net, ORIGIN, 'a', 'ann') as first:
        pass
    async with connections.session(env.net, ORIGIN, uid, user) as second:
        assert (second is first, first.closed) == (is_same, False)


@pytest.mark.parametrize(('idle_s', 'is_closed'), [(IDLE_S, False), (IDLE_S + 1, True)])
async def test_the_end_of_a_request_closes_the_sessions_that_were_idle_too_long(connections, env, idle_s, is_closed):
    clock = StoppedClock(env)
    async with connections.session(env.net, ORIGIN, 'a', 'ann') as idle:
        pass
    async with connections.session(env.net, ORIGIN, 'b', 'ann') as busy:
        clock.advance(idle_s)
    assert (idle.closed, busy.closed) == (is_closed, False)


async def test_closing_ends_idle_sessions_at_once_and_a_lent_one_after_its_request(connections, env):
    async with connections.session(env.net, ORIGIN, 'a', 'ann') as idle:
        pass
    async with connections.session(env.net, ORIGIN, 'b', 'ann') as busy:
        await connections.close()
        assert (idle.closed, busy.closed) == (True, False)
    assert busy.closed
