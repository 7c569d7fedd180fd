"""Which clients get large answers compressed."""

from dataclasses import replace

from kclient.api import Client
from kcore.meta.gvk import CONFIGMAPS

BIG = {'metadata': {'name': 'big', 'namespace': 'default'}, 'data': {'a': 'x' * 200_000}}


async def encoding_for(client):
    async with await client.request('GET', '/api/v1/namespaces/default/configmaps/big') as response:
        assert (await response.json())['data'] == BIG['data']
        return response.headers.get('Content-Encoding')


async def test_a_client_in_the_process_of_its_server_asks_for_no_compression(cluster):
    await cluster.client.create(CONFIGMAPS, BIG)
    assert await encoding_for(cluster.client) is None
    async with Client(replace(cluster.client.config, compression=True), cluster.client.env, user_agent='t') as other:
        assert await encoding_for(other) == 'gzip'
