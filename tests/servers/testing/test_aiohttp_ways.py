"""A seed gives the same run with aiohttp's internals and without them."""

import asyncio
import contextlib

import pytest

from kclient.errors import ClientError
from kcore.env import aiohttp_internals
from kcore.meta.gvk import CONFIGMAPS
from kubeling.testing import Cluster, run

pytestmark = pytest.mark.needs('tested-aiohttp')

LABELS = {'app': 'web'}
POD = {'metadata': {'labels': LABELS}, 'spec': {'containers': [{'name': 'web', 'image': 'nginx'}]}}
DEPLOYMENT = {
    'apiVersion': 'apps/v1',
    'kind': 'Deployment',
    'metadata': {'name': 'web'},
    'spec': {'replicas': 4, 'selector': {'matchLabels': LABELS}, 'template': POD},
}


async def outcome(seed):
    """The pods after large, refused and broken requests, and the next number of the generator that orders the tasks."""
    async with Cluster(seed=seed) as cluster:
        await cluster.apply(DEPLOYMENT)
        large = {'metadata': {'name': 'large', 'namespace': 'default'}, 'data': {'a': 'x' * 900_000}}
        for _ in range(2):
            with contextlib.suppress(ClientError):
                await cluster.client.create(CONFIGMAPS, large)
        await cluster.eventually('deployment/web', 'Available')
        cluster.nodes['node-1'].partition()
        cluster.manager.restart()
        await cluster.clock.advance('6m')
        cluster.nodes['node-1'].heal()
        cluster.nodes['node-2'].crash()
        await cluster.clock.advance('1m')
        pods = [pod['metadata'] for pod in await cluster.list('pods')]
        return pods, asyncio.get_running_loop()._rng.random()


def test_a_seed_gives_the_same_order_with_any_aiohttp(monkeypatch):
    with_internals = run(outcome(1))
    monkeypatch.setattr(aiohttp_internals, 'ALLOWED', False)
    assert run(outcome(1)) == with_internals
