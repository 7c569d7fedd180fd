"""A running server and its clients follow a change of the release."""

import asyncio
from dataclasses import replace

from kapi import app
from kclient.api import Client
from kclient.confirm import are_owners_corrected
from kclient.following import run_with_release
from kclient.informer import Informer
from kclient.kubeconfig import ClientConfig
from kcore import tasks
from kcore.features.choice import CHECK_PATH, RELEASE_PATH, ReleaseChoice, load
from kcore.features.gates import gates_of
from kcore.meta.gvk import CONFIGMAPS
from tests.lab.waiting import until
from tests.support.kapi.server.settings import settings
from tests.support.ports import free_port


async def test_a_running_server_and_its_clients_follow_a_move(authority, env, tmp_path):
    file = tmp_path / 'release.json'
    tokens = tmp_path / 'tokens'
    address = f'127.0.0.1:{free_port()}'
    tokens.write_text('root,root,,system:masters\nguest,guest,\n')
    config = settings(authority, listen=address, kubernetes_version='1.33', release_file=file, token_auth_file=tokens)
    access = ClientConfig((f'https://{address}',), config.client_ca.read_bytes(), token='root')
    ready = asyncio.Event()
    terms = []

    async def put(client, body):
        async with await client.request('PUT', RELEASE_PATH, body=body) as response:
            return response.status

    async def work():
        terms.append(client.release.gates)
        await Informer(client, CONFIGMAPS).run()

    running = [tasks.start_detached('server', app.run(config, env, ready.set))]
    try:
        await until(ready.is_set)
        async with (
            Client(access, env, user_agent='a') as client,
            Client(replace(access, token='guest'), env, user_agent='b') as guest,
        ):
            running.append(tasks.start_detached('client', run_with_release(client, work)))
            made = await client.create(CONFIGMAPS, {'metadata': {'name': 'kept', 'namespace': 'default'}})
            await until(lambda: terms)
            assert await are_owners_corrected(client)
            assert await put(guest, {'release': '1.35'}) == 403
            async with await guest.request('POST', CHECK_PATH, body={}) as response:
                assert response.status == 403
            assert [await put(client, {'release': release}) for release in (1.35, '1.99', '1.35')] == [400, 400, 200]
            await until(lambda: terms == [gates_of('1.33'), gates_of('1.35')])
            assert await client.get(CONFIGMAPS, 'kept', 'default') == made
            assert await are_owners_corrected(client)
            assert load(env.disk, file, ReleaseChoice) == ReleaseChoice('1.35', is_exact=True)
            async with await client.request('GET', '/metrics') as response:
                metrics = await response.text()
            assert 'kubernetes_feature_enabled{name="ImageVolume"} 1.0' in metrics
            assert 'major="1",minor="35"} 1.0' in metrics
            await tasks.stop(running.pop())
    finally:
        await tasks.stop(*running)
