"""A node publishes the declared devices that its cluster's Kubernetes release can describe, and warns of the others."""

import pytest

DEVICES = [{'name': 'gpu', 'count': 1}, {'name': 'nic', 'count': 1, 'shared': True}]


async def warnings(cluster):
    return {event['message'] for event in await cluster.list('events') if event['reason'] == 'DevicesNotPublished'}


def lack_of(gate, *names):
    return {f'The devices "{name}" need the feature gate {gate}, which is off' for name in names}


@pytest.mark.kubeling(nodes=1, devices=DEVICES, kubernetes='1.34')
async def test_devices_that_need_a_closed_gate_are_left_out(cluster):
    await cluster.clock.advance('5s')
    slices = await cluster.list('resourceslices')
    assert [device['name'] for part in slices for device in part['spec']['devices']] == ['gpu-0']
    assert await warnings(cluster) == lack_of('DRAConsumableCapacity', 'nic')


@pytest.mark.kubeling(nodes=1, devices=DEVICES, kubernetes='1.33')
async def test_a_release_without_resource_slices_gets_a_warning_for_all_devices(cluster):
    await cluster.clock.advance('5s')
    assert await warnings(cluster) == lack_of('DynamicResourceAllocation', 'gpu', 'nic')
