"""How many searches an agent serves at once."""

import asyncio

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from kcore.logql.model import AGENT_PATH, TIME_MAX
from knode.logs.store import handlers

QUERY = {'kind': 'lines', 'query': '{}', 'start': 0, 'end': TIME_MAX}
TAIL = QUERY | {'kind': 'tail', 'positions': {}}


@pytest.mark.parametrize(('kind', 'search', 'other'), [('queries', QUERY, TAIL), ('tails', TAIL, QUERY)])
async def test_queries_and_tails_each_have_a_limit_and_an_answer_frees_its_place(
    node, monkeypatch, kind, search, other
):
    node.print('hello')
    may_answer = asyncio.Event()
    current = node.collector.current

    async def held():
        await may_answer.wait()
        return await current()

    monkeypatch.setattr(node.collector, 'current', held)
    monkeypatch.setattr(handlers, 'REQUESTS_MAX', 2)
    app = web.Application()
    app.add_routes(handlers.SearchHandlers(node.env, node.collector).routes())
    async with TestClient(TestServer(app)) as client:
        *served, refused = [await client.post(AGENT_PATH, json=body) for body in (search, search, other, search)]
        may_answer.set()
        assert [answer.status for answer in (*served, refused)] == [200, 200, 200, 429]
        assert await refused.text() == f'it serves at most 2 log {kind} at once'
        for answer in served:
            assert [line for _, line, _ in (await answer.json())['entries']] == ['hello']
        async with client.post(AGENT_PATH, json=search) as later:
            assert (later.status, len((await later.json())['entries'])) == (200, 1)
