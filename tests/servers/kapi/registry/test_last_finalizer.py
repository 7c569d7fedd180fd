"""The write that takes a deleted object's last finalizer away removes that object, and no other of its name."""

import pytest

MAPS = '/api/v1/namespaces/default/configmaps'
HELD = {'metadata': {'name': 'a', 'finalizers': ['example.com/hold']}}
UNHELD = {'metadata': {'finalizers': None}}


@pytest.mark.parametrize(
    ('verb', 'is_recreated', 'status'), [('patch', True, 200), ('put', True, 409), ('patch', False, 404)]
)
async def test_the_second_of_two_clients_that_remove_the_last_finalizer_deletes_nothing(
    world, api, monkeypatch, *, verb, is_recreated, status
):
    await api.post(MAPS, HELD)
    await api.delete(f'{MAPS}/a')
    deleted = (await api.get(f'{MAPS}/a')).json
    remove = world.server.cache.delete

    async def overtaken(*arguments, **options):
        monkeypatch.setattr(world.server.cache, 'delete', remove)
        await api.patch(f'{MAPS}/a', UNHELD)
        if is_recreated:
            await api.post(MAPS, {'metadata': {'name': 'a'}})
        return await remove(*arguments, **options)

    monkeypatch.setattr(world.server.cache, 'delete', overtaken)
    body = UNHELD if verb == 'patch' else deleted | {'metadata': deleted['metadata'] | UNHELD['metadata']}
    assert (await getattr(api, verb)(f'{MAPS}/a', body)).status == status
    assert (await api.get(f'{MAPS}/a')).status == (200 if is_recreated else 404)
