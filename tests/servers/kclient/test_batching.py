"""A client that batches its writes gives each caller what a plain request would."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace

import pytest
from aiohttp import web

from kapi.server import service
from kclient.batching import REFUSED_PAUSE_S, BatchingClient
from kclient.errors import AlreadyExists, Timeout, Unavailable
from kcore import tasks
from kcore.contracts import batch
from kcore.meta.gvk import EVENTS, NAMESPACES

PLAIN = EVENTS.path('default')
AGENT = 'batching'


@pytest.fixture
def wire(monkeypatch):
    """The paths of the client's writes as they reach the server, and answers to give in the server's place."""
    seen = SimpleNamespace(paths=[], answers=[], request=None)
    handle = service.ApiServer.handle

    async def spy(server, request):
        if request.method != 'GET' and request.headers.get('User-Agent') == AGENT:
            seen.paths.append(request.path)
            seen.request = request
            if seen.answers:
                return seen.answers.pop()
        return await handle(server, request)

    monkeypatch.setattr(service.ApiServer, 'handle', spy)
    return seen


@contextlib.asynccontextmanager
async def connected(cluster):
    async with BatchingClient(cluster.client.config, cluster.client.env, user_agent=AGENT) as client:
        async with contextlib.aclosing(client.watch(NAMESPACES)) as events:
            await anext(events)
        yield client


def create(client, name, message=''):
    metadata = {'name': name, 'namespace': 'default'}
    return client.create(EVENTS, {'metadata': metadata, 'involvedObject': {'namespace': 'default'}, 'message': message})


async def outcomes(client, *names):
    """Create Events at once, and return the name of each, or the type of its error."""
    results = await asyncio.gather(*(create(client, name) for name in names), return_exceptions=True)
    return [result['metadata']['name'] if isinstance(result, dict) else type(result) for result in results]


async def test_concurrent_writes_share_a_request_and_get_their_own_results(cluster, wire):
    async with connected(cluster) as client:
        await create(client, 'taken')
        assert await outcomes(client, 'a', 'taken', 'b') == ['a', AlreadyExists, 'b']
    assert wire.paths == [PLAIN, batch.PATH]


async def test_batches_stay_within_the_servers_limits(cluster, wire):
    names = [f'e{n}' for n in range(batch.ITEMS_MAX + 2)]
    async with connected(cluster) as client:
        assert await outcomes(client.lane('wide', 100), *names) == names
        await asyncio.gather(*(create(client, name, 'x' * batch.ITEM_BYTES_MAX) for name in 'ab'))
    assert wire.paths == [batch.PATH, batch.PATH, PLAIN, PLAIN]


async def test_a_server_that_is_not_kubelings_gets_no_batch(cluster, wire):
    async with BatchingClient(cluster.client.config, cluster.client.env, user_agent=AGENT) as client:
        client.release.hear(None)
        assert await outcomes(client, 'a', 'b') == ['a', 'b']
    assert wire.paths == [PLAIN, PLAIN]


@pytest.mark.parametrize('status', [403, 404])
async def test_an_earlier_release_gets_plain_requests_until_it_is_upgraded(cluster, wire, status):
    wire.answers.append(web.Response(status=status))
    async with connected(cluster) as client:
        assert await outcomes(client, 'a', 'b') == ['a', 'b']
        assert await outcomes(client, 'c', 'd') == ['c', 'd']
        await cluster.clock.advance(REFUSED_PAUSE_S)
        assert await outcomes(client, 'e', 'f') == ['e', 'f']
    assert wire.paths == [batch.PATH, *[PLAIN] * 4, batch.PATH]


@pytest.mark.parametrize('answer', [{'status': 503}, {'body': b''}, {'body': b'\xc1'}, {'body': b'<html>'}])
async def test_writes_that_may_have_happened_are_not_sent_again(cluster, wire, answer):
    wire.answers.append(web.Response(**answer))
    async with connected(cluster) as client:
        assert await outcomes(client, 'a', 'b') == [Unavailable, Unavailable]
    assert wire.paths == [batch.PATH]


async def test_a_slow_write_times_out_alone(cluster):
    cluster.faults.add(verb='create', name='slow', delay=50)
    async with connected(cluster) as client:
        assert await outcomes(client, 'slow', 'quick') == [Timeout, 'quick']


@pytest.mark.parametrize('cause', ['broken connection', 'closed client'])
async def test_an_interrupted_batch_fails_only_its_unanswered_writes(cluster, wire, cause):
    cluster.faults.add(verb='create', name='slow', delay=20)
    async with connected(cluster) as client:
        slow, quick = (tasks.start_detached(name, create(client, name)) for name in ('slow', 'quick'))
        await quick
        if cause == 'closed client':
            await client.close()
        else:
            wire.request.transport.abort()
        with pytest.raises(Unavailable):
            await slow
    assert wire.paths == [batch.PATH]


async def test_a_throttled_write_is_sent_again_but_not_after_its_lease(cluster, wire):
    async with connected(cluster) as client:
        cluster.faults.add(verb='create', name='a', status=429, count=1)
        assert await outcomes(client, 'a', 'b') == ['a', 'b']
        cluster.faults.add(verb='create', name='c', status=429, count=1)
        assert await outcomes(client.guarded(lambda: 0.5), 'c', 'd') == [Timeout, 'd']
    assert wire.paths == [batch.PATH, PLAIN, batch.PATH]


async def test_a_waiting_batch_is_not_sent_after_its_callers_were_cancelled(cluster, wire):
    wire.answers.append(web.Response(status=429, headers={'Retry-After': '5'}))
    async with connected(cluster) as client:
        writing = tasks.start_detached('writes', outcomes(client, 'a', 'b'))
        await cluster.clock.advance(1)
        await tasks.stop(writing)
        await cluster.clock.advance(10)
    assert wire.paths == [batch.PATH]
