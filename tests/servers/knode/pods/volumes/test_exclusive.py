"""A node gives a ReadWriteOncePod volume to one pod at a time, also to pods that bypass the scheduler."""

import pytest

from kcontrol.volumes import SELECTED_NODE
from kubeling.testing import Cluster

pytestmark = pytest.mark.kubeling
IN_USE = 'volume uses the ReadWriteOncePod access mode and is already in use by another pod'


@pytest.mark.parametrize('mode', ['ReadWriteOncePod', 'ReadWriteOnce'])
async def test_a_second_pod_waits_for_the_first_only_with_read_write_once_pod(mode):
    async def running():
        await cluster.clock.advance('30s')
        return [pod['metadata']['name'] for pod in await cluster.list('pods') if pod['status']['phase'] == 'Running']

    async with Cluster(nodes=1) as cluster:
        claim = {'accessModes': [mode], 'resources': {'requests': {'storage': '1Mi'}}}
        container = {'name': 'c', 'image': 'x', 'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]}
        volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}]
        pod = {'containers': [container], 'volumes': volumes, 'nodeName': 'node-1'}
        for kind, name, spec in (('Pod', 'a', pod), ('Pod', 'b', pod), ('PersistentVolumeClaim', 'data', claim)):
            await cluster.apply({'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec})
        await cluster.patch('pvc/data', {'metadata': {'annotations': {SELECTED_NODE: 'node-1'}}})
        first, *others = await running()
        refused = {e['involvedObject']['name'] for e in await cluster.list('events') if IN_USE in e['message']}
        second = {'a', 'b'} - {first}
        assert (set(others), refused) == ((set(), second) if mode == 'ReadWriteOncePod' else (second, set()))
        await cluster.delete(f'pod/{first}')
        assert set(await running()) == second
