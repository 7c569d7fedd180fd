"""Forwarding to stand-ins for Elasticsearch's bulk API and Loki's push API."""

import asyncio
import contextlib
import json

import pytest
from aiohttp import web

from kcore.tasks import start_detached, stop
from knode.logs.store.forward import LogForwarder
from knode.logs.store.targets import Elasticsearch, Retry
from knode.node.config import NodeConfig
from tests.lab.waiting import WITHIN_S
from tests.support.knode.logs.store.fixtures import Node, numbers
from tests.support.proxies import set_proxies
from tests.support.wire import server

CONFIG = {'name': 'n', 'kubeconfig': 'k', 'data_dir': 'd'}


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr('kcore.backoff.Backoff.next', lambda _: 0)
    monkeypatch.setattr('knode.logs.store.forward.BATCH_S', 0)


@contextlib.asynccontextmanager
async def forwarding(node: Node, name: str, path: str, handle):
    """Run a forwarder to this handler. The block ends when the target has all lines."""
    headers = node.root / 'headers'
    headers.write_text('Authorization: ApiKey a:b\r\n\r\n', encoding='utf-8-sig')
    async with server(handle) as port:
        url = {f'log_forward_{name}': f'http://127.0.0.1:{port}{path}'}
        config = NodeConfig(**CONFIG, **url, log_forward_headers_file=headers)
        task = start_detached('forward', LogForwarder(config, node.env, node.collector, name).run())
        yield
        while (await node.collector.current()).unsent(name, 1) and not task.done():
            await asyncio.sleep(0.01)
        await stop(task)


async def test_elasticsearch_gets_each_line_once_despite_lost_answers_and_back_pressure(node: Node):
    index = {}
    requests = []

    def create(name: str, document: dict) -> dict:
        if document['message'] == 'unmappable':
            return {'status': 400, 'error': {'type': 'document_parsing_exception'}}
        if len(requests) < 3 and document['message'].endswith('7'):
            return {'status': 429, 'error': {'type': 'es_rejected_execution_exception'}}
        return {'status': 201 if index.setdefault(name, document) is document else 409}

    async def bulk(request: web.Request) -> web.Response:
        body = await request.text()  # aiohttp refuses more than 1 MiB, as nginx does
        requests.append((request.path, request.content_type, request.headers['Authorization'], body[-1]))
        rows = map(json.loads, body.splitlines())
        items = [{'create': create(action['create']['_id'], next(rows))} for action in rows]
        return web.Response(status=502) if len(requests) == 1 else web.json_response({'errors': True, 'items': items})

    async with forwarding(node, 'elasticsearch', '/pods/_bulk', bulk):
        node.print(*range(5000), 'unmappable')
    assert sorted(document['message'] for document in index.values()) == sorted(numbers(5000))
    assert set(requests) == {('/pods/_bulk', 'application/x-ndjson', 'ApiKey a:b', '\n')}
    assert next(iter(index.values()))['kubernetes'] == {
        'namespace': 'shop',
        'pod': {'name': 'a'},
        'container': {'name': 'main'},
        'node': {'name': 'n'},
        'labels': {'a_io_app': 'web'},
    }
    assert 'status 502' in node.events['LogForwardingFailed']
    assert 'document_parsing_exception' in node.events['LogsRejected']


async def test_lines_go_through_the_environments_proxy(node: Node, monkeypatch):
    asked = asyncio.Queue()

    async def proxy(request: web.Request) -> web.Response:
        asked.put_nowait(str(request.url))
        return web.Response(status=204)

    url = 'http://192.0.2.77:3100/loki/api/v1/push'
    async with server(proxy) as port:
        set_proxies(monkeypatch, http_proxy=f'127.0.0.1:{port}')
        forwarder = LogForwarder(NodeConfig(**CONFIG, log_forward_loki=url), node.env, node.collector, 'loki')
        task = start_detached('forward', forwarder.run())
        node.print('one')
        assert await asyncio.wait_for(asked.get(), WITHIN_S) == url
        await stop(task)


async def test_loki_gets_the_lines_after_an_outage_and_none_again_after_a_restart(node: Node):
    received = []
    expected = []
    statuses = [503, 429, 401]

    async def push(request: web.Request) -> web.Response:
        if statuses:
            return web.Response(status=statuses.pop())
        received.extend((s['stream']['pod'], *v) for s in (await request.json())['streams'] for v in s['values'])
        return web.Response(status=204)

    for line in ('one', 'two'):
        async with forwarding(node, 'loki', '/loki/api/v1/push', push):
            node.print(line)
        expected.append(('a', str(node.now), line))
        await node.restart()
    assert received == expected


@pytest.mark.parametrize(
    ('settings', 'message'),
    [
        ({'log_forward_elasticsearch': 'http://127.0.0.1:9200'}, '/INDEX/_bulk'),
        ({'log_forward_loki': 'http://me:word@127.0.0.1/push'}, 'credentials belong in'),
        ({'log_forward_loki': 'http://127.0.0.1/push', 'log_store_size': '0'}, 'at least 1Mi'),
        ({'log_store_size': '1GB'}, 'log_store_size'),
    ],
)
def test_unusable_settings_are_refused(settings, message):
    with pytest.raises(ValueError, match=message):
        NodeConfig(**CONFIG, **settings)


@pytest.mark.parametrize('body', ['<html>', '{}', '{"items": 1}'])
def test_lines_are_sent_again_if_the_answer_is_not_one_of_the_bulk_api(body):
    with pytest.raises(Retry) as raised:
        Elasticsearch().rejections(200, body.encode(), 1)
    assert str(raised.value) == f'status 200: {body}'
