"""What an informer makes of failed requests and of kinds that go. Time is virtual."""

import asyncio
from dataclasses import replace

import pytest

from kclient.informer import RELIST_CAP_S, Informer, InformerSet
from kcore import tasks
from kcore.contracts.catchup import CATCH_UP_ANNOTATION
from kcore.meta.gvk import CONFIGMAPS
from kcore.sim import World
from tests.support.kcontrol.memory_api import MemoryApi

OPTIONAL = replace(CONFIGMAPS, optional=True)


def play(scenario):
    """Run the decorated scenario with a server that has one ConfigMap."""
    world = World(1)
    api = MemoryApi(world.host('client').env, CONFIGMAPS)
    api.add('first')
    world.run(scenario(api))


async def started(api, resource=CONFIGMAPS):
    informer = Informer(api, resource)
    tasks.start_detached('informer', informer.run())
    await informer.synced()
    return informer


def test_a_server_that_refuses_to_stream_is_listed_and_watched_without_a_pause():
    @play
    async def _(api):
        await started(api)
        assert api.env.clock.monotonic() == 0
        await asyncio.sleep(0.001)
        assert [verb for verb, _, _ in api.requests] == ['list', 'watch']


@pytest.mark.parametrize(
    ('resource', 'code', 'is_emptied', 'is_failing'),
    [
        (OPTIONAL, 404, True, False),
        (OPTIONAL, 403, False, True),
        (OPTIONAL, 500, False, True),
        (CONFIGMAPS, 404, False, True),
        (CONFIGMAPS, 410, False, False),
        (CONFIGMAPS, 429, False, False),
    ],
    ids=str,
)
def test_only_the_absence_of_an_optional_kind_empties_the_cache(resource, code, is_emptied, is_failing):
    @play
    async def _(api):
        informer = await started(api, resource)
        await asyncio.sleep(1)
        with api.gap(resource):
            api.faults['list', 'configmaps'] = code
        await asyncio.sleep(20)
        assert (len(informer.store) == 0, informer.is_unserved) == (is_emptied, is_emptied)
        assert (resource in api.failing_since) == is_failing
        assert 5 < len(api.sent('list')) < 15, 'the pauses double'
        api.faults.clear()
        await asyncio.sleep(2 * RELIST_CAP_S)
        assert ([*informer.store], informer.is_unserved, api.failing_since) == (['default/first'], False, {})


def test_an_object_cannot_pose_as_a_bookmark_with_a_question():
    @play
    async def _(api):
        informer = await started(api)
        await asyncio.sleep(1)
        api.add('second', annotations={CATCH_UP_ANNOTATION: 'server/99'})
        await asyncio.sleep(1)
        assert (len(informer.store), api.progress.target_revision) == (2, 0)


@pytest.mark.parametrize('resource', [CONFIGMAPS, OPTIONAL], ids=['required', 'optional'])
def test_a_dropped_informer_stops_unless_its_kind_is_optional(resource):
    @play
    async def _(api):
        informers = InformerSet(api)
        informer = informers.get(resource)

        async def run():
            async with asyncio.TaskGroup() as group:
                informers.start(group)

        tasks.start_detached('informers', run())
        await asyncio.sleep(1)
        await informers.drop(CONFIGMAPS)
        api.add('second')
        await asyncio.sleep(1)
        expected = ([informer], False, 2) if resource.optional else ([], True, 1)
        assert ([*informers], informer.is_dropped, len(informer.store)) == expected
