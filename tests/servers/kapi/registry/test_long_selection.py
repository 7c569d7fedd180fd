"""A selector over many bytes lets other requests run, and still lists one version."""

import pytest

from kapi.kinds.core.configmap import KIND
from kapi.registry import listing
from kapi.registry.options import ListOptions

PATH = '/api/v1/namespaces/default/configmaps'


async def test_a_write_in_the_middle_of_a_selection_is_not_in_the_list(world, api):
    for name in 'abc':
        await api.post(PATH, {'metadata': {'name': name, 'labels': {'x': 'y'}}, 'data': {'v': 'x' * 300_000}})
    options = ListOptions(label_selector='x=y', resource_version='0')
    selecting = listing.list_objects(world.server.cache, KIND, 'default', options)
    selecting.send(None)  # returns only if the selection pauses
    assert (await api.delete(f'{PATH}/c')).status == 200
    with pytest.raises(StopIteration) as done:
        selecting.send(None)
    assert [entry.obj['metadata']['name'] for entry in done.value.value.entries] == ['a', 'b', 'c']
