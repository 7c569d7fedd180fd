"""The client port of a member serves three protocols, and its pages for probes."""

import asyncio
import ssl

import grpc
import httpx
import pytest

from kcore.network.grpc import health
from kcore.network.grpc.status import Code, GrpcError
from kstore.replication.node import Node
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.ports import free_port


def http(address: str, **options: object) -> httpx.AsyncClient:
    return httpx.AsyncClient(
        base_url=f'http://{address}',
        trust_env=False,
        verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
        timeout=60,
        **options,
    )


@pytest.mark.both_loops
async def test_one_port_serves_the_native_protocol_grpc_and_json_over_both_versions_of_http(stores):
    store = await stores(1)
    native = await store.client()
    etcd = await store.etcd()
    await native.put(b'/a', b'1')
    assert (await etcd.call('Lease/LeaseLeases')).header.revision == 2
    with pytest.raises(GrpcError, match='unknown method RangeStream for service etcdserverpb') as e:
        await etcd.channel.unary(b'/etcdserverpb.Lease/RangeStream', b'')
    assert e.value.code == Code.UNIMPLEMENTED
    for http2 in (False, True):
        async with http(store.addresses[1], http1=not http2, http2=http2) as web:
            assert (await web.post('/v3/lease/leases')).json()['header']['revision'] == '2'
            assert (await web.get('/version')).json() == {'etcdserver': '3.5.21', 'etcdcluster': '3.5.0'}
            assert (await web.head('/version')).content == b''
            metrics = (await web.get('/metrics')).text
    labels = 'grpc_code="OK",grpc_method="LeaseLeases",grpc_service="etcdserverpb.Lease",grpc_type="unary"'
    assert f'grpc_server_handled_total{{{labels}}} 3.0' in metrics
    assert 'process_resident_memory_bytes' in metrics
    assert 'kstore_prefix' not in metrics, 'parts of keys are shown only at the address of --http'


async def test_the_grpc_library_finds_a_member_healthy(stores):
    store = await stores(1)

    def check() -> None:
        with grpc.insecure_channel(store.addresses[1], [('grpc.enable_http_proxy', 0)]) as channel:
            assert channel.unary_unary(health.CHECK.decode())(b'', timeout=60) == b'\x08\x01'
            assert next(channel.unary_stream(health.WATCH.decode())(b'\x0a\x01x')) == b'\x08\x03'
            with pytest.raises(grpc.RpcError, match='unknown service'):
                channel.unary_unary(health.CHECK.decode())(b'\x0a\x01x')

    await asyncio.to_thread(check)


async def test_a_member_without_a_leader_is_alive_but_not_ready(stores, monkeypatch):
    monkeypatch.setattr('kstore.etcdapi.probes.HEALTH_TIMEOUT_S', 0.01)
    store = await stores(0)
    store.add(1), store.add(2)
    await store.start(1)
    async with http(store.addresses[1]) as web:
        while (await web.get('/livez')).status_code != 200:
            await asyncio.sleep(0.01)
        answers = {
            '/livez?verbose': (200, '[+]serializable_read ok\nok\n'),
            '/health': (503, '{"health":"false","reason":"RAFT NO LEADER"}'),
            '/health?serializable=true': (200, '{"health":"true","reason":""}'),
            '/readyz?exclude=linearizable_read': (200, 'ok\n'),
            '/readyz/non_learner': (200, 'ok\n'),
            '/readyz/linearizable_read': (
                503,
                '[-]linearizable_read failed: a linearizable read took longer than 0.01 s\n\n',
            ),
            '/livez/non_learner': (404, '404 page not found\n'),
        }
        assert {path: ((got := await web.get(path)).status_code, got.text) for path in answers} == answers
        assert (await web.post('/livez')).status_code == 405
        local = {'key': 'YQ==', 'serializable': True}
        assert (await web.post('/v3/kv/range', json=local)).status_code == 200
        refused = await web.post('/v3/kv/range', json=local, headers={'Grpc-Metadata-hasleader': 'true'})
        assert (refused.status_code, refused.json()['message']) == (503, 'etcdserver: no leader')


@pytest.mark.parametrize(
    ('options', 'headers', 'status'),
    [
        ({}, {'Origin': 'http://page.example'}, 403),
        ({'cors': 'http://page.example'}, {'Origin': 'http://page.example'}, 200),
        ({'cors': 'http://page.example'}, {'Origin': 'null'}, 403),
        ({'host_whitelist': '127.0.0.1,::1'}, {'Host': 'rebound.example:2379'}, 421),
        ({'host_whitelist': '127.0.0.1,::1'}, {'Host': '[::1]:2379'}, 200),
        ({'gateway': False}, {}, 404),
    ],
)
async def test_web_pages_reach_the_gateway_only_where_they_are_allowed(stores, options, headers, status):
    store = await stores(1, **options)
    async with http(store.addresses[1], headers=headers) as web:
        answer = await web.post('/v3/lease/leases')
    assert answer.status_code == status
    assert answer.headers.get('access-control-allow-origin') == (headers.get('Origin') if status == 200 else None)


async def test_the_address_for_probes_serves_no_data(stores):
    address = f'127.0.0.1:{free_port()}'
    store = await stores(1, http=address)
    await store.leader()
    async with http(address) as web:
        assert (await web.get('/readyz')).text == 'ok\n'
        assert (await web.post('/v3/lease/leases')).status_code == 404
    async with http(address, http1=False, http2=True) as web:
        with pytest.raises(httpx.TransportError):
            await web.post('/v3/lease/leases')


async def test_an_alarm_fails_the_health_of_the_client_port_and_a_watch_shows_in_the_metrics(stores):
    probes = f'127.0.0.1:{free_port()}'
    store = await stores(1, http=probes)
    etcd = await store.etcd()
    watch = etcd.stream('Watch/Watch')
    watch.send(create_request={'key': b'a'})
    assert (await watch.read()).created
    await etcd.call('Maintenance/Alarm', action='ACTIVATE', memberID=1, alarm='NOSPACE')
    async with http(store.addresses[1]) as web:
        assert (await web.get('/health')).json() == {'health': 'false', 'reason': 'ALARM NOSPACE'}
        for url in ('/health?exclude=NOSPACE', '/readyz', f'http://{probes}/health'):
            assert (await web.get(url)).status_code == 200
        assert 'etcd_debugging_mvcc_watch_stream_total 1.0' in (await web.get('/metrics')).text


@simulated()
async def test_a_learner_and_a_member_with_wrong_contents_refuse_most_calls(store, monkeypatch):
    etcd = await store.etcd()
    with monkeypatch.context() as patch:
        patch.setattr(Node, 'is_learner', True)
        await etcd.call('KV/Range', key=b'a', serializable=True)
        for name in ('KV/Range', 'KV/Put'):
            with pytest.raises(GrpcError, match='rpc not supported for learner'):
                await etcd.call(name, key=b'a')
    store.member.verifier.corrupt = 'contents differ'
    with pytest.raises(GrpcError, match='corrupt cluster'):
        await etcd.call('KV/Range', key=b'a', serializable=True)
    assert (await etcd.call('Maintenance/Status')).errors
