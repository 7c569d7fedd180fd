"""The requests of `kubectl delete`, in order, for an object that is replaced while the command begins to wait."""

from typing import Any

import pytest

from kapi.storage.base import Batch

MAPS = '/api/v1/namespaces/default/configmaps'
BY_NAME = f'{MAPS}?fieldSelector=metadata.name%3Da'
WAITING = f'{BY_NAME}&limit=500&resourceVersion=0'
DELETE = {'Kubectl-Command': 'kubectl delete'}


async def test_the_wait_of_kubectl_delete_sees_the_deleted_object_and_never_its_successor(api: Any) -> None:
    async def uids(path: str, headers: dict[str, str]) -> list[str]:
        return [item['metadata']['uid'] for item in (await api.get(path, headers=headers)).json['items']]

    await api.post(MAPS, {'metadata': {'name': 'a', 'finalizers': ['example.com/held']}})
    await api.delete(f'{MAPS}/a', headers=DELETE)
    deleted = (await api.get(f'{MAPS}/a', headers=DELETE)).json['metadata']
    assert await uids(WAITING, DELETE) == [deleted['uid']]

    await api.patch(f'{MAPS}/a', {'metadata': {'finalizers': None}})
    successor = (await api.post(MAPS, {'metadata': {'name': 'a'}})).json['metadata']
    assert await uids(BY_NAME, DELETE) == [successor['uid']], 'this is the list of `delete --field-selector`'
    assert await uids(WAITING, {}) == [successor['uid']]
    assert await uids(WAITING, DELETE) == []
    after_a_broken_watch = f'{BY_NAME}&resourceVersion={deleted["resourceVersion"]}'
    assert await uids(after_a_broken_watch, DELETE) == []

    async with api.watch(f'{BY_NAME}&watch=true&resourceVersion={deleted["resourceVersion"]}', headers=DELETE) as event:
        assert (await event())['type'] == 'DELETED'
    streamed = 'watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true'
    async with api.watch(f'{BY_NAME}&{streamed}', headers=DELETE) as event:
        assert (await event())['type'] == 'BOOKMARK'


async def test_a_server_whose_cache_lags_does_not_end_the_wait_early(
    api: Any, world: Any, serve: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    await api.post(MAPS, {'metadata': {'name': 'a', 'finalizers': ['example.com/held']}})
    async with serve(world.server.cache.storage) as lagging:
        cache = lagging.server.cache
        held: list[Batch] = []

        def catch_up() -> None:
            monkeypatch.undo()
            for batch in held:
                cache._absorb(batch)

        monkeypatch.setattr(cache, '_absorb', held.append)
        await api.delete(f'{MAPS}/a', headers=DELETE)
        monkeypatch.setattr(cache.storage, 'nudge', catch_up)
        reader = await lagging.user('admin', 'system:masters')
        listed = await reader.get(WAITING, headers=DELETE)
        assert [item['metadata']['name'] for item in listed.json['items']] == ['a'], listed.text
