"""Read-modify-write retries conflicts, and reports why it gives up."""

import pytest

from kclient.errors import Conflict, NotFound, failure
from kclient.retry import ATTEMPTS, change, retry_on_conflict
from kcore.meta.gvk import CONFIGMAPS


def config(name: str) -> dict:
    return {'metadata': {'name': name, 'namespace': 'default'}, 'data': {'v': '1'}}


async def test_a_change_that_conflicts_is_recomputed_from_the_newer_object(client):
    old = await client.create(CONFIGMAPS, config('a'))
    await client.patch(CONFIGMAPS, 'a', {'data': {'v': '2'}}, 'default')
    seen = []

    def make(now):
        seen.append(now['data']['v'])
        return {'data': {'w': f'after {now["data"]["v"]}'}}

    changed = await change(client, CONFIGMAPS, old, make)
    assert seen == ['1', '2']
    assert changed['data'] == {'v': '2', 'w': 'after 2'}


async def test_nothing_is_written_when_the_newer_object_needs_nothing(api, client):
    old = await client.create(CONFIGMAPS, config('a'))
    new = await client.patch(CONFIGMAPS, 'a', {'data': {'done': 'yes'}}, 'default')
    left = await change(client, CONFIGMAPS, old, lambda now: None if 'done' in now['data'] else {'data': {'v': '3'}})
    assert left['metadata']['resourceVersion'] == new['metadata']['resourceVersion']


async def test_a_new_object_of_the_same_name_is_not_changed_in_place_of_the_deleted_one(client):
    old = await client.create(CONFIGMAPS, config('a'))
    await client.delete(CONFIGMAPS, 'a', 'default')
    await client.create(CONFIGMAPS, config('a'))
    with pytest.raises(NotFound):
        await change(client, CONFIGMAPS, old, lambda _: {'data': {'v': '2'}})
    assert (await client.get(CONFIGMAPS, 'a', 'default'))['data'] == {'v': '1'}


async def test_an_object_that_keeps_changing_is_given_up_after_five_attempts(env):
    tries = []

    async def attempt():
        tries.append(1)
        raise Conflict(failure(409, 'Conflict', 'changed'))

    with pytest.raises(Conflict):
        await retry_on_conflict(env, attempt)
    assert len(tries) == ATTEMPTS
