"""A cluster of real processes serves a Deployment, and keeps its writes when the store loses its leader."""

import asyncio
import itertools

import aiohttp
import pytest

from kubeling.client import CONFIGMAPS, Client, Env, load_kubeconfig
from tests.lab.waiting import until
from tests.support.clusters import LocalCluster
from tests.support.ports import port_base

WRITES = 30
"""The least number of writes before the leader is killed, and after it."""


@pytest.fixture(scope='module')
def cluster(tmp_path_factory):
    with port_base() as base:
        cluster = LocalCluster(tmp_path_factory.mktemp('mission') / 'cluster', base)
        try:
            cluster.up('--stores', '3', '--example', 'hello')
            yield cluster
        finally:
            cluster.down()


@pytest.mark.needs('linux')
async def test_the_processes_of_a_deployment_answer_through_a_service(cluster):
    cluster.kctl('expose', 'deployment', 'hello', '--name=front', '--port=8000', '--target-port=8080')
    url = cluster.kctl('url', 'front').stdout.strip()
    pods = [pod['metadata']['name'] for pod in cluster.get('pods')['items']]
    assert len(pods) == 2

    async def answer():
        try:
            async with aiohttp.request('GET', url) as response:
                return await response.text()
        except aiohttp.ClientConnectionError as error:
            return str(error)

    await until(answer, lambda text: pods[0] in text)
    await until(answer, lambda text: pods[1] in text)


@pytest.mark.needs('kubectl')
def test_kubectl_sees_the_rollout(cluster):
    assert 'successfully rolled out' in cluster.kubectl('rollout', 'status', 'deployment/hello').stdout


async def test_three_store_members_lose_their_leader_and_no_write(cluster):
    env = Env.real()
    acknowledged = []

    async def write(client):
        for number in itertools.count():
            metadata = {'name': f'write-{number}', 'namespace': 'default'}
            await client.create(CONFIGMAPS, {'metadata': metadata})
            acknowledged.append(metadata['name'])

    async def more_writes():
        wanted = len(acknowledged) + WRITES
        await until(lambda: len(acknowledged), lambda count: count >= wanted)

    config = load_kubeconfig(cluster.data / 'kubeconfig', env)
    async with Client(config, env, user_agent='test') as client, asyncio.TaskGroup() as group:
        writer = group.create_task(write(client))
        await more_writes()
        await asyncio.to_thread(cluster.kill, 'store-leader')
        await more_writes()
        writer.cancel()

    cluster.kill('api-1')  # Its successor has no cache, so it answers from the store.
    await until(
        lambda: cluster.kctl('get', '--raw=/readyz', check=False).stdout, lambda text: text == 'ok', every_s=0.2
    )
    stored = {item['metadata']['name'] for item in cluster.get('configmaps')['items']}
    assert set(acknowledged) - stored == set()
