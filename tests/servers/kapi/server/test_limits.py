"""Requests just past a limit get a refusal that names it, and what a client sends or reads costs bounded memory."""

import asyncio
import contextlib
import http.client
import ssl
from typing import Any

import orjson
import pytest
import yaml

from kapi import memo
from kapi.registry import table
from kapi.server import pipeline
from kapi.storage.base import VALUE_BYTES_MAX
from kstore.mvcc import operations
from tests.support.kapi.fixtures import fill_in_flight

MAPS = '/api/v1/namespaces/default/configmaps'
TABLE = 'application/json;as=Table;g=meta.k8s.io;v=v1'


@pytest.mark.parametrize(
    ('query', 'message'),
    [
        ('labelSelector=' + 'a' * 101, 'the selectors are too long: 101 characters, the limit is 100'),
        ('&'.join('a' * 1_001), 'too many query parameters: 1001, the limit is 1000'),
        ('continue=' + 'a' * 4_097, 'invalid continue token: it has 4097 characters, the limit is 4096'),
    ],
    ids=['selector', 'parameters', 'continue'],
)
async def test_a_refused_query_names_the_limit_and_its_own_size(
    api: Any, monkeypatch: pytest.MonkeyPatch, query: str, message: str
) -> None:
    monkeypatch.setattr('kapi.registry.selection.SELECTOR_CHARS_MAX', 100)
    reply = await api.get(f'{MAPS}?{query}')
    assert (reply.status, reply.json['message']) == (400, message)


async def test_a_429_names_the_limit(world: Any, api: Any) -> None:
    fill_in_flight(world.server, 'GET')
    [cause] = (await api.get(MAPS)).json['details']['causes']
    assert cause['message'] == 'the limit is 400 readOnly requests of one user at once'
    assert (await (await world.user('ada', 'system:masters')).get(MAPS)).status == 200


async def test_a_huge_name_is_not_sent_back_whole(api: Any) -> None:
    reply = await api.post(MAPS, {'metadata': {'name': 'a' * 100_000}})
    assert reply.status == 422
    assert 'must be no more than 253 characters' in reply.json['message']
    assert len(reply.text) < 10_000


async def test_annotations_are_measured_in_bytes(api: Any) -> None:
    reply = await api.post(MAPS, {'metadata': {'name': 'a', 'annotations': {'a': 'é' * 140_000}}})
    assert 'may not be more than 262144 bytes' in reply.json['message']


async def test_an_object_that_fits_only_without_managed_fields_is_stored_unless_it_is_applied(api: Any) -> None:
    assert VALUE_BYTES_MAX == operations.VALUE_BYTES_MAX
    wide = {
        'apiVersion': 'v1',
        'kind': 'ConfigMap',
        'metadata': {'name': 'a'},
        'data': {f'{i:0250}': '' for i in range(3_500)},
    }
    applied = await api.patch(f'{MAPS}/a?fieldManager=m', wide, 'apply-patch')
    assert applied.status == 413
    assert 'the limit is 1572864' in applied.json['message']
    assert 'metadata.managedFields' in applied.json['message']
    created = await api.post(MAPS, wide)
    assert (created.status, created.json['data']) == (201, wide['data'])
    assert 'managedFields' not in created.json['metadata']


def client_tls(authority: Any, *, admin: bool = True) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(authority.directory / 'ca.crt')
    if admin:
        tls.load_cert_chain(*authority.issue('limits', 'admin', 'system:masters'))
    return tls


@pytest.mark.parametrize(('admin', 'status'), [(True, 413), (False, 403)])
async def test_a_refusal_reaches_a_client_that_sends_its_whole_body_first(
    world: Any, authority: Any, admin: bool, status: int
) -> None:
    def post() -> int:
        tls = client_tls(authority, admin=admin)
        with contextlib.closing(http.client.HTTPSConnection(world.base.removeprefix('https://'), context=tls)) as c:
            c.request('POST', MAPS, bytes(30_000_000), {'Content-Type': 'application/json'})
            return c.getresponse().status

    assert await asyncio.to_thread(post) == status


async def store_maps(world: Any, count: int, size: int) -> list[str]:
    names = [f'm{i:03}' for i in range(count)]
    for name in names:
        meta = {'name': name, 'namespace': 'default', 'annotations': {'a': 'x' * size}}
        await world.server.cache.create(f'/registry/configmaps/default/{name}', orjson.dumps({'metadata': meta}))
    return names


@pytest.mark.parametrize('accept', [TABLE, 'application/yaml'])
@pytest.mark.parametrize('encoding', ['identity', 'gzip'])
async def test_a_list_that_is_rendered_in_chunks_is_whole(world: Any, api: Any, accept: str, encoding: str) -> None:
    names = await store_maps(world, 45, 10_000)
    reply = await api.get(MAPS, headers={'Accept': accept, 'Accept-Encoding': encoding})
    found = yaml.load(reply.text, yaml.CSafeLoader)
    items = [row['object'] for row in found['rows']] if accept == TABLE else found['items']
    assert [item['metadata']['name'] for item in items] == names


async def test_a_client_that_stops_reading_a_list_is_disconnected_with_most_of_it_unrendered(
    serve: Any, authority: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    rows = []
    row = table.row
    finished = asyncio.get_running_loop().create_future()
    write_response = pipeline.write_response

    async def impatient(ctx: Any, reply: Any) -> Any:
        if (ctx.raw.path, ctx.raw.headers.get('Accept')) != (MAPS, TABLE):  # another test's client may retry this port
            return await write_response(ctx, reply)
        ctx.server.config = ctx.server.config.model_copy(update={'request_timeout_s': 0.05})
        response = await write_response(ctx, reply)
        finished.set_result(reply.status)
        return response

    monkeypatch.setattr(table, 'row', lambda *arguments: rows.append(1) or row(*arguments))
    monkeypatch.setattr(pipeline, 'write_response', impatient)
    async with serve() as world:
        names = await store_maps(world, 200, 200_000)
        _, writer = await asyncio.open_connection('127.0.0.1', world.base.rpartition(':')[2], ssl=client_tls(authority))
        writer.write(f'GET {MAPS} HTTP/1.1\r\nHost: x\r\nAccept: {TABLE}\r\n\r\n'.encode())
        status = await finished
        writer.transport.abort()
    assert status == 200
    assert 0 < len(rows) < len(names) / 2


async def test_long_urls_do_not_pile_up_in_the_caches_of_decisions(world: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memo, 'MEMO_BYTES_MAX', 20_000)
    anonymous = await world.user()
    for i in range(20):
        assert (await anonymous.get(f'/{i:05000}')).status == 403
    for cached in (world.server.rbac._verdicts, world.server.fairness._tickets):
        assert 0 < sum(len(key[-1]) for key in cached) <= 20_000


async def test_a_read_of_a_future_version_leaves_no_waiter_behind(
    world: Any, api: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr('kapi.storage.cache.FUTURE_WAIT_S', 0.01)
    assert (await api.get(f'{MAPS}?resourceVersion={10**15}')).status == 504
    assert not world.server.cache._waiting
