"""Deletions by age in a controller manager whose clock is wrong for one start."""

import base64
from dataclasses import replace
from datetime import timedelta

import pytest

from kcore.contracts.tokensecrets import ACCOUNT_ANNOTATION, INVALID_SINCE, TOKEN_SECRET_TYPE
from kcore.meta.objects import labels_of
from kcore.meta.times import format_time
from kubeling.testing import Cluster
from tests.support.damage import YEAR_S, WrongClock
from tests.support.testing.objects import obj, pod, pod_spec, script

TOLERATED = {'effect': 'NoExecute', 'tolerationSeconds': 600}


def job(name: str) -> dict:
    template = {'metadata': script(run_for='1s'), 'spec': pod_spec(restartPolicy='Never')}
    return obj('Job', name, 'batch/v1', spec={'ttlSecondsAfterFinished': 600, 'template': template})


async def start_manager(cluster: Cluster, error_s: float) -> None:
    manager = cluster.manager
    manager.env = replace(manager.env, clock=WrongClock(cluster.clock, error_s))
    manager.restart()
    await cluster.clock.advance(60)


@pytest.mark.kubeling
@pytest.mark.parametrize('error_s', [-YEAR_S, YEAR_S])
async def test_a_wrong_clock_neither_deletes_jobs_and_tokens_at_once_nor_keeps_them_for_ever(error_s):
    async def left() -> list[str]:
        tokens = await cluster.list('secrets', namespace='kube-system', selector='mine')
        return [found['metadata']['name'] for found in (*await cluster.list('jobs'), *tokens)]

    async with Cluster(nodes=1) as cluster:
        expiration = base64.b64encode(format_time(cluster.clock.now() + timedelta(seconds=600)).encode()).decode()
        token = obj(
            'Secret',
            'token',
            metadata={'namespace': 'kube-system', 'labels': {'mine': ''}},
            type='bootstrap.kubernetes.io/token',
            data={'expiration': expiration},
        )
        await cluster.apply(job('before'), token)
        await cluster.clock.advance(30)
        await start_manager(cluster, error_s)
        await cluster.apply(job('during'))
        await cluster.clock.advance(30)
        await start_manager(cluster, 0)
        assert await left() == ['before', 'during', 'token']
        await cluster.clock.advance(700)
        assert await left() == []


@pytest.mark.kubeling
@pytest.mark.parametrize('error_s', [-YEAR_S, YEAR_S])
async def test_a_wrong_clock_does_not_shorten_a_pods_toleration_of_a_taint(error_s):
    async with Cluster(nodes=1) as cluster:
        await cluster.apply(pod('p', pod_spec(tolerations=[{'key': 'k', 'operator': 'Exists', **TOLERATED}])))
        await cluster.clock.advance(10)
        taint = {'key': 'k', 'effect': 'NoExecute', 'timeAdded': format_time(cluster.clock.now())}
        await cluster.patch('node/node-1', {'spec': {'taints': [taint]}})
        await start_manager(cluster, error_s)
        assert len(await cluster.list('pods')) == 1
        await cluster.clock.advance(700)
        assert await cluster.list('pods') == []


@pytest.mark.kubeling
async def test_a_wrong_clock_does_not_invalidate_a_legacy_token():
    async with Cluster(nodes=1) as cluster:
        secret = obj('Secret', 'old', metadata={'annotations': {ACCOUNT_ANNOTATION: 'app'}}, type=TOKEN_SECRET_TYPE)
        await cluster.apply(obj('ServiceAccount', 'app', secrets=[{'name': 'old'}]), secret)
        await start_manager(cluster, 2 * YEAR_S)
        assert INVALID_SINCE not in labels_of(await cluster.get('secret/old'))
