"""An informer whose lists and watches break after each of their messages, while the objects change."""

import asyncio
import contextlib

import pytest

from kclient.errors import BadRequest, Expired, Unavailable, failure
from kclient.informer import Informer
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import name_of
from kcore.tasks import stop
from tests.support.plane import run_virtually

BROKEN = Unavailable, 503
GONE = Expired, 410


class Breaking:
    """A client that loses some pages and events. It counts them from 0, and awaits `meanwhile` at each loss."""

    def __init__(self, client, *, streams, lost, error, meanwhile):
        self._client = client
        self._streams = streams
        self._lost = lost
        self._error = error
        self._meanwhile = meanwhile
        self.messages = 0

    def __getattr__(self, name):
        return getattr(self._client, name)

    async def _pass(self, message):
        self.messages += 1
        if self.messages - 1 in self._lost:
            await self._meanwhile(self.messages)
            kind, code = self._error
            raise kind(failure(code, kind.__name__, 'broken off'))
        return message

    async def list(self, *arguments, **options):
        return await self._pass(await self._client.list(*arguments, **options))

    async def watch(self, *arguments, **options):
        if options['initial_events'] and not self._streams:
            raise BadRequest(failure(400, 'BadRequest', 'this server streams no lists'))
        async with contextlib.aclosing(self._client.watch(*arguments, **options)) as events:
            async for event in events:
                yield await self._pass(event)


def versions(objects):
    return {name_of(obj): int(obj['metadata']['resourceVersion']) for obj in objects}


async def follow(plane, **breaks):
    """Let an informer list three objects and watch two changes. It must end with what the server has."""
    api = plane.admin

    async def rotate(number):
        """Delete the object that a list sends first, and create another."""
        await api.delete(CONFIGMAPS, name_of((await api.list(CONFIGMAPS, 'default')).items[0]), 'default')
        name = f'at-{plane.now_s():09.3f}-{number}'  # it sorts after all others
        await api.create(CONFIGMAPS, {'metadata': {'name': name, 'namespace': 'default'}})

    client = Breaking(api, meanwhile=rotate, **breaks)
    informer = Informer(client, CONFIGMAPS, namespace='default')
    heard = []
    informer.on_change(lambda old, new: heard.append((old, new)))
    running = plane.start(informer.run())
    await informer.synced()
    assert len(informer.store) == 3, breaks
    await rotate(0)
    await asyncio.sleep(2)
    await stop(running)
    assert client.messages > max(breaks['lost']), 'each loss has happened'
    stored = versions(await api.list(CONFIGMAPS, 'default'))
    assert versions(informer.store.list()) == stored, breaks
    added = [name_of(new) for old, new in heard if old is None]
    deleted = [name_of(old) for old, new in heard if new is None]
    assert len(added) + len(deleted) == len(heard), 'nothing was modified'
    assert sorted(added) == sorted([*deleted, *stored]), breaks


@pytest.mark.parametrize('error', [BROKEN, GONE], ids=['broken', 'gone'])
@pytest.mark.parametrize(('streams', 'messages'), [(True, 6), (False, 4)], ids=['streamed', 'in pages'])
def test_an_informer_ends_with_the_servers_objects_and_reports_each_once(streams, messages, error, monkeypatch):
    monkeypatch.setattr('kclient.reflector.PAGE_ITEMS', 2)

    async def scenario(plane):
        for name in ('a1', 'a2', 'a3'):
            await plane.admin.create(CONFIGMAPS, {'metadata': {'name': name, 'namespace': 'default'}})
        for first in range(messages):
            await follow(plane, streams=streams, error=error, lost={first})
            await follow(plane, streams=streams, error=error, lost={first, first + 2})

    run_virtually(scenario)
