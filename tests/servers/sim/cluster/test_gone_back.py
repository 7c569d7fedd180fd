"""All store members return from disk images, and every component finds to the older state. Time is virtual."""

import asyncio
from contextlib import ExitStack

import pytest

from kapi.storage.base import Replaced
from kclient.informer import Informer
from kcontrol.kinds import STATEFULSETS
from kcore import tasks
from kcore.meta.gvk import CONFIGMAPS, PODS
from kcore.meta.objects import is_pod_ready, name_of
from kcore.sim import World
from kubeling.testing.shape import Shape
from kubeling.testing.site import ADMIN, Site
from tests.support.sim.cluster.parts import API_URLS, client_of
from tests.support.sim.cluster.world import ClusterWorld

CONTROLLERS = ('statefulset', 'gc', 'nodeipam', 'nodelifecycle', 'serviceaccount')
CONVERGENCE_S = 60


class Stage(ClusterWorld):
    """A cluster without the checkers, which take a store that goes back for a violation."""

    def __init__(self, world, site):
        super().__init__(world, site)
        self.user = client_of(self._env, site, ADMIN)
        self.informer = Informer(self.user, CONFIGMAPS, namespace='default')
        self.relists = []
        self.informer.on_relist(lambda: self.relists.append(self.now()))

    async def play(self, scenario):
        for part in self.parts.values():
            part.boot()
            await part.task.ready.wait()
        following = tasks.start_detached('informer', self.informer.run())
        try:
            await asyncio.sleep(15)  # the API servers get to know each other
            await scenario(self)
        finally:
            await tasks.stop(following)
            await self.user.close()
            await self._stop()

    def running(self):
        return sorted(name for node in self.of_role('node') for name in node.running())

    async def expect_running(self, *names):
        await self.settle(lambda: [] if self.running() == [*names] else [f'{self.running()} run'], CONVERGENCE_S)

    async def write(self, client, prefix, count):
        for number in range(count):
            await client.create(CONFIGMAPS, {'metadata': {'name': f'{prefix}-{number}', 'namespace': 'default'}})

    def put_back(self, images):
        for store, image in zip(self.of_role('store'), images, strict=True):
            store.put_back(image)
        for store in self.of_role('store'):
            store.boot()

    async def restart(self, *parts):
        for part in parts:
            part.crash()
        await asyncio.sleep(1)
        for part in parts:
            part.boot()
            await part.task.ready.wait()


def play(scenario):
    world = World(1)

    async def main(cleanup):
        await Stage(world, Site(Shape(nodes=3, controllers=CONTROLLERS), cleanup)).play(scenario)

    with ExitStack() as cleanup:
        world.run(main(cleanup))


@pytest.mark.parametrize('is_away', [False, True], ids=['connected', 'away until the revision has passed'])
def test_agents_managers_and_informers_follow_a_store_that_returns_from_images(is_away):
    @play
    async def _(stage):
        await stage.workloads.replicate('was', 1, resource=STATEFULSETS)
        await stage.expect_running('was-0')
        await asyncio.sleep(2)
        images = [store.take_image() for store in stage.of_role('store')]
        await stage.write(stage.client, 'lost', 100)
        await stage.client.delete(STATEFULSETS, 'was', 'default')
        await stage.workloads.replicate('later', 1, resource=STATEFULSETS)
        await stage.expect_running('later-0')

        away = stage.of_role('node') if is_away else []
        for node in away:
            node.host.pause()
        for api in stage.of_role('api'):
            api.crash()
        stage.put_back(images)
        await stage.restart(*stage.of_role('api'))
        await stage.write(stage.direct[0], 'new', 300 if is_away else 1)
        for node in away:
            node.host.resume()

        await stage.expect_running('was-0')
        await stage.workloads.replicate('was', 2, resource=STATEFULSETS)
        await stage.expect_running('was-0', 'was-1')
        await asyncio.sleep(5)
        pods = await stage.client.list(PODS, 'default')
        assert {name_of(pod): is_pod_ready(pod) for pod in pods} == {'was-0': True, 'was-1': True}
        assert {name_of(obj).partition('-')[0] for obj in stage.informer.store.list()} == {'new'}


def test_an_api_server_that_outlives_its_store_exits_and_its_clients_list_again():
    @play
    async def _(stage):
        first, second, third = stage.of_role('api')
        images = [store.take_image() for store in stage.of_role('store')]
        await stage.write(stage.client, 'lost', 20)
        await asyncio.sleep(1)
        first.host.pause()
        stage.put_back(images)
        await stage.restart(second, third)
        await stage.write(stage.direct[1], 'new', 100)
        first.host.resume()
        await asyncio.sleep(15)
        assert [type(cause) for cause in tasks.causes(first.failure)] == [Replaced]
        assert {name_of(obj).partition('-')[0] for obj in stage.informer.store.list()} == {'new'}


def test_a_failover_and_an_election_make_no_informer_list_again():
    @play
    async def _(stage):
        for number in (1, 2):
            assert stage.user.server == API_URLS[number - 1]
            await stage.restart(stage.parts[f'api-{number}'], stage.parts[f'store-{number}'])
            await asyncio.sleep(15)
        await stage.restart(stage.parts['store-3'])
        await stage.write(stage.client, 'new', 1)
        await asyncio.sleep(1)
        assert ([*stage.informer.store], stage.relists) == (['default/new-0'], [])
        assert [api.failure for api in stage.of_role('api')] == [None] * 3
