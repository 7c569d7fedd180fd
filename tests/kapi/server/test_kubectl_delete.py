"""The requests of `kubectl delete`, in order, for an object that is replaced while the command begins to wait."""

from __future__ import annotations

from typing import Any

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

    async with api.watch(f'{BY_NAME}&watch=true&resourceVersion={deleted["resourceVersion"]}', headers=DELETE) as event:
        assert (await event())['type'] == 'DELETED'
    streamed = 'watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true'
    async with api.watch(f'{BY_NAME}&{streamed}', headers=DELETE) as event:
        assert (await event())['type'] == 'BOOKMARK'
