"""A pod in an image, with a network of its own, whose checkpoint is damaged."""

import random

from tests.support.damage import flip_bit


async def test_a_pod_with_a_damaged_checkpoint_keeps_its_processes_its_memory_and_its_address(pods):
    before = await pods.idle()
    pods.sh('p', 'echo kept > /dev/shm/x')
    node = before['spec']['nodeName']
    flip_bit(pods.machine.data / node / 'pods' / before['metadata']['uid'] / 'pod.json', random.Random(1))
    pods.machine.kill(node)
    await pods.event('CheckpointDamaged')
    assert pods.sh('p', 'cat /dev/shm/x') == 'kept'
    after = await pods.ready('p')
    assert [after['status'][key] for key in ('podIP', 'containerStatuses')] == [
        before['status'][key] for key in ('podIP', 'containerStatuses')
    ]
