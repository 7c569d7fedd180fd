"""Which pods a running pod with a ReadWriteOncePod claim keeps waiting on its node."""

import asyncio
from dataclasses import replace

import pytest

from tests.support.rig import VirtualNode

MOUNTING = [{'name': 'c', 'image': 'busybox', 'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}]


@pytest.mark.parametrize(('wanted', 'phase'), [('a', 'Pending'), ('b', 'Running')])
def test_a_running_pod_keeps_others_only_from_its_own_claim(tmp_path, wanted, phase):
    node = VirtualNode(tmp_path / 'node')
    for name in 'ab':
        meta = {'name': name, 'uid': name}
        claim = {'metadata': meta, 'spec': {'volumeName': name}, 'status': {'phase': 'Bound'}}
        spec = {'accessModes': ['ReadWriteOncePod'], 'claimRef': meta, 'hostPath': {'path': str(tmp_path)}}
        node.objects[f'persistentvolumeclaims/default/{name}'] = claim
        node.objects[f'persistentvolumes//{name}'] = {'metadata': meta, 'spec': spec}

    def states_of_the_present_agent():
        return node.workers.states()

    async def script():
        async with node.agent_away():  # unlike a real agent, the rig does not tell a pod of the others
            node.host = replace(node.host, states=states_of_the_present_agent)
        node.listed.set()
        for pod, name in (('first', 'a'), ('second', wanted)):
            node.create(pod, containers=MOUNTING, volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': name}}])
            await asyncio.sleep(5)

    node.run(script)
    assert (node.status('first')['phase'], node.status('second')['phase']) == ('Running', phase)
    assert any('already in use' in text for *_, text in node.heard('second', 'FailedMount')) == (phase == 'Pending')
