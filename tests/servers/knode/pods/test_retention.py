"""An agent keeps nothing of a pod that has been deleted."""

import gc

from kclient.events import _Known


def remembered_events() -> list[str]:
    return [one.name for one in gc.get_objects() if type(one) is _Known and one.name.startswith('passing.')]


async def test_the_events_of_a_deleted_pod_are_forgotten(cluster):
    spec = {'nodeName': 'node-1', 'containers': [{'name': 'c', 'image': 'pause'}]}
    await cluster.apply({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'passing'}, 'spec': spec})
    await cluster.clock.advance('1m')
    assert remembered_events()
    await cluster.delete('pod/passing')
    await cluster.clock.advance('1m')
    assert remembered_events() == []
