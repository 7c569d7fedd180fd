"""How many searches an agent serves at once."""

import asyncio

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from kcore.logql.model import AGENT_PATH, TIME_MAX
from knode.logs.store import handlers

QUERY = {'kind': 'lines', 'query': '{}', 'start': 0, 'end': TIME_MAX}
TAIL = QUERY | {'kind': 'tail', 'positions': {}}


@pytest.fixture
async def may_answer(node, monkeypatch):
    """Holds back all searches until it is set."""
    node.print('hello')
    event = asyncio.Event()
    current = node.collector.current

    async def held():
        await event.wait()
        return await current()

    monkeypatch.setattr(node.collector, 'current', held)
    monkeypatch.setattr(handlers, 'REQUESTS_MAX', 2)
    return event


def client_of(node):
    app = web.Application()
    app.add_routes(handlers.SearchHandlers(node.env, node.collector).routes())
    return TestClient(TestServer(app))


async def test_the_readers_with_the_most_searches_lose_their_newest_to_others(node, may_answer):
    of_team = TAIL | {'grants': {'team': {'since': 0, 'pods': None}}}
    async with client_of(node) as client:
        first, evicted, other, *refused = [
            await client.post(AGENT_PATH, json=body) for body in (of_team, of_team, TAIL, of_team, TAIL)
        ]
        assert await evicted.json() == {'error': 'a node serves at most 2 log tails at once, and you have the most'}
        assert [answer.status for answer in (first, other, *refused)] == [200, 200, 429, 429]
        may_answer.set()
        assert [line for _, line, _ in (await other.json())['entries']] == ['hello']


@pytest.mark.parametrize(('kind', 'search', 'other'), [('queries', QUERY, TAIL), ('tails', TAIL, QUERY)])
async def test_queries_and_tails_each_have_a_limit_and_an_answer_frees_its_place(node, may_answer, kind, search, other):
    async with client_of(node) as client:
        *served, refused = [await client.post(AGENT_PATH, json=body) for body in (search, search, other, search)]
        may_answer.set()
        assert [answer.status for answer in (*served, refused)] == [200, 200, 200, 429]
        assert await refused.text() == f'it serves at most 2 log {kind} at once'
        for answer in served:
            assert [line for _, line, _ in (await answer.json())['entries']] == ['hello']
        async with client.post(AGENT_PATH, json=search) as later:
            assert (later.status, len((await later.json())['entries'])) == (200, 1)
