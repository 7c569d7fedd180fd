"""A cluster's store admits its API servers, and nobody with another certificate, in every protocol."""

import ssl
from functools import partial

import httpx
import pytest

from kstore.errors import Unreachable
from kubeling.cluster.plan import ADMIN, STORE_CLIENT, ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings


async def native(store, tls, deadline_s: float = 60) -> int:
    client = await store.client(tls=tls and (lambda: tls), deadline_s=deadline_s)
    return await client.revision()


async def grpc(store, tls) -> int:
    return (await (await store.etcd(1, tls)).call('KV/Range', key=b'a')).header.revision


async def json(store, tls, *, http2: bool = False) -> int:
    url = f'{"https" if tls else "http"}://{store.addresses[1]}/v3/kv/range'
    unused = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    async with httpx.AsyncClient(verify=tls or unused, http2=http2, trust_env=False, timeout=60) as web:
        answer = await web.post(url, json={'key': 'YQ=='})
    assert answer.http_version == ('HTTP/2' if http2 else 'HTTP/1.1')
    return int(answer.json()['header']['revision'])


async def json_over_http2(store, tls) -> int:
    return await json(store, tls, http2=True)


async def test_only_the_stores_own_authority_opens_a_clusters_store(stores, env, tmp_path):
    layout = Layout(tmp_path / 'cluster', ClusterSettings(stores=1, nodes=1))
    plan = ClusterPlan(layout, env)
    plan.prepare()
    member = next(component for component in plan.components() if component.role == 'store')
    store = await stores(1, **{f'tls_{name}': member.flag(f'tls-{name}') for name in ('cert', 'key', 'ca')})

    def showing(name: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=member.flag('tls-ca'))
        if name:
            context.load_cert_chain(layout.pki / f'{name}.crt', layout.pki / f'{name}.key')
        return context

    for protocol in (native, grpc, json, json_over_http2):
        assert await protocol(store, showing(STORE_CLIENT.name)) == 1
    for protocol in (partial(native, deadline_s=0.2), grpc, json, json_over_http2):
        for tls in (showing(ADMIN.name), showing('node-1'), showing(''), None):
            with pytest.raises((Unreachable, OSError, httpx.TransportError)):
                await protocol(store, tls)
