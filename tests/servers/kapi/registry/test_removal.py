"""The responses and the events with which an object is removed. They are those of kube-apiserver 1.33.4."""

import pytest

PODS = '/api/v1/namespaces/default/pods'


async def created(api, metadata, spec):
    """Create a pod, and return the path of a watch that begins after that."""
    containers = [{'name': 'c', 'image': 'i'}]
    made = await api.post(PODS, {'metadata': {'name': 'p', **metadata}, 'spec': {'containers': containers, **spec}})
    assert made.status == 201, made.text
    return f'{PODS}?watch=true&resourceVersion={made.json["metadata"]["resourceVersion"]}'


@pytest.mark.parametrize('node', ['', 'node-1'])
async def test_a_pod_gets_a_grace_period_of_zero_before_it_is_removed(api, node):
    async with api.watch(await created(api, {}, {'nodeName': node})) as event:
        if node:
            await api.delete(f'{PODS}/p')
            assert (await event())['object']['metadata']['deletionGracePeriodSeconds'] == 30
        response = await api.delete(f'{PODS}/p?gracePeriodSeconds=0')
        marked = await event()
        assert (marked['type'], marked['object']['metadata']['deletionGracePeriodSeconds']) == ('MODIFIED', 0)
        assert await event() == {'type': 'DELETED', 'object': response.json}


async def test_the_removal_of_the_last_finalizer_responds_with_the_version_before_it(api):
    await created(api, {'finalizers': ['a.b/c']}, {})
    marked = (await api.delete(f'{PODS}/p')).json['metadata']
    last = (await api.patch(f'{PODS}/p', {'metadata': {'finalizers': None}})).json['metadata']
    assert (last['resourceVersion'], last.get('finalizers')) == (marked['resourceVersion'], None)
    assert (await api.get(f'{PODS}/p')).status == 404


async def test_unlike_upstream_a_pod_that_has_ended_in_its_grace_period_is_removed_by_one_write(api):
    async with api.watch(await created(api, {}, {'nodeName': 'node-1'})) as event:
        await api.delete(f'{PODS}/p')
        await api.patch(f'{PODS}/p/status', {'status': {'phase': 'Failed'}})
        await api.delete(f'{PODS}/p?gracePeriodSeconds=0')
        assert [(await event())['type'] for _ in range(3)] == ['MODIFIED', 'MODIFIED', 'DELETED']
