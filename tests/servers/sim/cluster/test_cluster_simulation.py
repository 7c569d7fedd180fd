"""A whole cluster goes on while a part of it hangs; `python -m tests.sim --only cluster` runs many more seeds."""

import asyncio
from functools import partial

import pytest

from kclient.errors import Unavailable, failure
from kclient.informer import Informer
from kcontrol.manager import BLIND_S_MAX
from kcore.env.simulated.loop import CURRENT_HOST
from kcore.meta.gvk import PODS, SECRETS
from tests.support.sim.cluster.faults import Fault
from tests.support.sim.cluster.world import simulate


def test_a_seed_is_clean_and_replays_exactly():
    assert simulate(1).record.trace == simulate(1).record.trace


@pytest.mark.parametrize('seed', [2, 4])
def test_work_converges_under_the_faults_of_a_seed(seed):
    assert simulate(seed).writer.acknowledged


def leaders(cluster):
    return [manager for manager in cluster.of_role('manager') if manager.leases()]


def test_a_frozen_api_server_costs_seconds_and_no_leader():
    async def scenario(cluster):
        before = leaders(cluster)
        cluster.faults.begin(Fault('freeze', cluster.parts['api-1']))
        await cluster.workloads.replicate('new', 3)
        await cluster.settle(cluster.workloads.unfinished, 9)
        await asyncio.sleep(20)
        assert leaders(cluster) == before

    simulate(1, scenario)


def test_a_standby_takes_over_although_its_api_server_froze_with_the_leader():
    async def scenario(cluster):
        for part in (*leaders(cluster), cluster.parts['api-1'], cluster.parts['store-1']):
            cluster.faults.begin(Fault('freeze', part))
        await cluster.expect_new_pod(25)

    simulate(1, scenario)


def test_a_server_that_is_cut_from_the_store_ends_and_refuses_watches_until_it_is_back():
    async def scenario(cluster):
        api = cluster.parts['api-2']
        watch = partial(cluster.direct[1].watch, resource_version='0', bookmarks=False)
        cut = Fault('cut', api, links=tuple((store, api) for store in cluster.of_role('store')))
        cluster.faults.begin(cut)
        async with asyncio.timeout(13):
            assert [event async for event in watch(SECRETS, 'default')] == []
        with pytest.raises(Unavailable):
            await anext(watch(PODS))
        cluster.faults.end(cut)
        await asyncio.sleep(5)
        assert [event async for event in watch(PODS, timeout_s=1)]

    simulate(1, scenario)


def test_a_leader_that_cannot_watch_pods_steps_down(monkeypatch):
    async def scenario(cluster):
        blind = [manager.address for manager in leaders(cluster)]
        step = Informer._request_once

        async def refuse(informer, *state):
            if CURRENT_HOST.get() in blind and informer.resource == PODS:
                raise Unavailable(failure(503, 'ServiceUnavailable', 'the test refuses it'))
            return await step(informer, *state)

        monkeypatch.setattr(Informer, '_request_once', refuse)
        for address in blind:
            cluster.world.net.break_connections(address)
        await cluster.expect_new_pod(BLIND_S_MAX + 8)

    simulate(1, scenario)
