"""A watch delivers each change once, after whichever of its events and bookmarks the client resumes it."""

import asyncio

import pytest

from kcore.meta.gvk import CONFIGMAPS
from tests.support.plane import run_virtually

LABELS = ['in', 'in', 'out', 'out', 'in', 'in', 'in']
"""The label of one object after each of its changes. At first it is `out`."""


def version(obj):
    return obj['metadata']['resourceVersion']


@pytest.mark.parametrize(
    ('selector', 'types'),
    [('', ['MODIFIED'] * 7), ('side=in', ['ADDED', 'MODIFIED', 'DELETED', None, 'ADDED', 'MODIFIED', 'MODIFIED'])],
)
@pytest.mark.parametrize('lasts_s', [20, 100], ids=['until its last bookmark', 'past a periodic bookmark'])
def test_a_slow_watch_can_be_resumed_after_each_of_its_messages(selector, types, lasts_s):
    async def scenario(plane):
        async def watch(client, after, timeout_s):
            options = {'resource_version': version(after), 'label_selector': selector, 'timeout_s': timeout_s}
            return [event async for event in client.watch(CONFIGMAPS, 'default', **options)]

        first = await plane.admin.create(CONFIGMAPS, {'metadata': {'name': 'a', 'namespace': 'default'}})
        plane.cluster.faults.add(watch='delay', delay=35, user_agent='slow')
        slow = plane.start(watch(plane.client('slow'), first, lasts_s))
        expected = []
        for number, (label, kind) in enumerate(zip(LABELS, types, strict=True)):
            await asyncio.sleep(15)
            patch = {'metadata': {'labels': {'side': label}}, 'data': {'number': str(number)}}
            changed = await plane.admin.patch(CONFIGMAPS, 'a', patch, 'default')
            expected += [(kind, version(changed))] if kind else []
        messages = await slow
        assert messages[-1].type == 'BOOKMARK'
        for count, last in enumerate(messages, start=1):
            heard = messages[:count] + await watch(plane.admin, last.object, 1)
            assert [(event.type, version(event.object)) for event in heard if event.type != 'BOOKMARK'] == expected

    run_virtually(scenario)


def test_a_watch_resumes_from_the_last_75_seconds_and_the_last_100_changes_only():
    async def scenario(plane):
        async def replayed(after):
            events = plane.admin.watch(CONFIGMAPS, 'default', resource_version=version(after), timeout_s=1)
            return [event.object.get('code', event.type) async for event in events if event.type != 'BOOKMARK']

        made = [
            await plane.admin.create(CONFIGMAPS, {'metadata': {'name': f'c{number}', 'namespace': 'default'}})
            for number in range(102)
        ]
        await asyncio.sleep(72)
        assert await replayed(made[0]) == ['ADDED'] * 101
        await asyncio.sleep(5)
        assert await replayed(made[1]) == ['ADDED'] * 100
        assert await replayed(made[0]) == [410]

    run_virtually(scenario)
