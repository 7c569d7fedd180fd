"""What a container gets of the devices that its node declares, and of those that a driver's plugin prepares."""

import json

import pytest

from kcore import protobuf
from kcore.meta.devices import RESOURCECLAIMS, RESOURCESLICES
from kcore.protobuf import message
from tests.support.containers.csi_driver import KUBELET, Driver
from tests.support.containers.nodes import NODE, soon
from tests.support.containers.volumes import host_paths, mounted

pytestmark = pytest.mark.needs('mount')
CLAIMING = {
    'nodeName': NODE,
    'resourceClaims': [{'name': 'c', 'resourceClaimName': 'c'}],
    'container': {'resources': {'claims': [{'name': 'c'}]}},
}
OPENABLE = 'test -c /dev/gpu0 && ! grep " /dev/gpu0 .*nodev" /proc/mounts && echo device'


async def allocate(pods, driver):
    requests = [{'name': 'r', 'exactly': {'deviceClassName': driver}}]
    await pods.make(RESOURCECLAIMS, 'c', spec={'devices': {'requests': requests}})
    results = [{'request': 'r', 'driver': driver, 'pool': NODE, 'device': 'gpu-0'}]
    status = {'status': {'allocation': {'devices': {'results': results}}}}
    return await pods.client.patch(RESOURCECLAIMS, 'c', status, pods.namespace, subresource='status')


async def test_an_unprivileged_container_gets_the_files_and_mounts_of_a_declared_device(private_pods):
    pods = private_pods
    slices = (await pods.client.list(RESOURCESLICES, field_selector=f'spec.nodeName={NODE}')).items
    assert [device['name'] for part in slices for device in part['spec']['devices']] == ['gpu-0']
    await allocate(pods, 'gpu.kubeling.dev')
    script = f'echo $GPU_DEVICES; {OPENABLE}; test -d /opt/gpu -a ! -w /opt/gpu && echo mount'
    assert await pods.script(script, **CLAIMING) == ['gpu-0', 'device', 'mount']


class DevicePlugin(Driver):
    async def _answer(self, method, request):
        self.calls.append((method, protobuf.by_number(request)))
        if method == 'GetInfo':
            return message((1, b'DRAPlugin'), (2, self.name.encode()), (4, b'v1.DRAPlugin'))
        if not method.endswith('repareResources'):
            return b''
        uid = protobuf.by_number(protobuf.by_number(request)[1])[2]
        devices = message((1, message((1, b'r'), (2, NODE.encode()), (3, b'gpu-0'), (4, b'a.io/gpu=0'))))
        return message((1, message((1, uid), (2, devices if method == 'NodePrepareResources' else b''))))


async def test_a_plugin_prepares_a_claim_and_undoes_that_after_its_last_pod_although_the_agent_dies(private_pods):
    pods = private_pods
    root = private_pods.machine.data / NODE / 'root'
    await pods.idle(
        'plugin',
        nodeName=NODE,
        volumes=host_paths(k=KUBELET, cdi='/var/run/cdi'),
        container=mounted(('k', KUBELET), ('cdi', '/cdi')),
    )
    edits = {'env': ['GPU=0'], 'deviceNodes': [{'path': '/dev/gpu0', 'hostPath': '/dev/ptmx'}]}
    common = {'mounts': [{'hostPath': '/etc/hostname', 'containerPath': '/node', 'options': ['ro']}], 'hooks': [{}]}
    cdi = {'kind': 'a.io/gpu', 'devices': [{'name': '0', 'containerEdits': edits}], 'containerEdits': common}
    pods.sh('plugin', f"echo '{json.dumps(cdi)}' > /cdi/gpu.json")
    claim = await allocate(pods, pods.namespace)
    await pods.create('a', 'sh', '-c', 'trap exit TERM; sleep 600 & wait', **CLAIMING)
    await pods.event('FailedPrepareDynamicResources', saying=f'DRA driver {pods.namespace} is not registered')
    plugin = DevicePlugin(pods.namespace, root, None)
    await plugin.start()
    await pods.ready('a')
    assert 'hooks of a.io/gpu=0' in await pods.event('DeviceEditsIgnored')
    assert await pods.script(f'echo $GPU; {OPENABLE}; cat /node', name='b', **CLAIMING) == ['0', 'device', NODE]
    await pods.delete('b')
    assert not plugin.requests('NodeUnprepareResources')

    pods.machine.kill(NODE)
    await pods.delete('a')
    [request] = await soon(lambda: plugin.requests('NodeUnprepareResources'))
    assert protobuf.by_number(request[1]) == {1: pods.namespace.encode(), 2: claim['metadata']['uid'].encode(), 3: b'c'}
    plugin.stop()
