"""The volumes of a CSI driver, from its registration to their release."""

import json
from functools import partial
from pathlib import Path

import pytest

from kcore.contracts.csi import attachment_name
from kcore.meta.gvk import (
    CSIDRIVERS,
    CSINODES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    SECRETS,
    VOLUMEATTACHMENTS,
)
from tests.lab.waiting import until
from tests.support.containers.csi_driver import KUBELET, ZONE, Driver, as_map
from tests.support.containers.loop_devices import CLAIMED, RAW, claim, device
from tests.support.containers.nodes import NODE, soon
from tests.support.containers.volumes import host_paths, mounted
from tests.support.hush import hushed

__all__ = ['device']
pytestmark = pytest.mark.needs('mount')


@pytest.fixture
async def driver(private_pods):
    pods = private_pods
    container = mounted(('k', KUBELET, {'mountPropagation': 'Bidirectional'}), securityContext={'privileged': True})
    await pods.idle('plugin', nodeName=NODE, volumes=host_paths(k=KUBELET), container=container)
    made = Driver(pods.namespace, pods.machine.data / NODE / 'root', partial(pods.sh, 'plugin'))
    spec = {
        'podInfoOnMount': True,
        'volumeLifecycleModes': ['Persistent', 'Ephemeral'],
        'fsGroupPolicy': 'File',
        'tokenRequests': [{'audience': 'vault'}],
    }
    await pods.client.create(CSIDRIVERS, {'metadata': {'name': made.name}, 'spec': spec})
    await pods.make(SECRETS, 'key', stringData={'word': hushed('sesame')})
    await made.start()
    assert await soon(lambda: made.requests('NotifyRegistrationStatus')) == [{1: [1]}]
    yield made
    made.stop()


async def listed(pods):
    drivers = (await pods.client.get(CSINODES, NODE))['spec'].get('drivers') or ()
    return [entry for entry in drivers if entry['name'] == pods.namespace]


async def test_a_registered_driver_is_listed_and_serves_an_inline_volume_while_its_pod_runs(private_pods, driver):
    pods = private_pods
    entry = {'name': driver.name, 'nodeID': 'id-1', 'topologyKeys': [ZONE], 'allocatable': {'count': 8}}
    assert await listed(pods) == [entry]
    node = (await pods.client.get(NODES, NODE))['metadata']
    assert node['labels'][ZONE] == 'a'
    assert json.loads(node['annotations']['csi.volume.kubernetes.io/nodeid'])[driver.name] == 'id-1'

    source = {'driver': driver.name, 'volumeAttributes': {'size': '1'}, 'nodePublishSecretRef': {'name': 'key'}}
    more = {'volumes': [{'name': 'v', 'csi': source}], 'container': mounted(('v', '/v'))}
    script = 'grep -c "^inline /v tmpfs" /proc/mounts; test -g /v && echo group'
    assert await pods.script(script, nodeName=NODE, securityContext={'fsGroup': 2000}, **more) == ['1', 'group']
    [publish] = driver.requests('NodePublishVolume')
    uid = (await pods.client.get(PODS, 'p', pods.namespace))['metadata']['uid']
    context = as_map(publish[8])
    assert publish[4] == [f'{KUBELET}/pods/{uid}/volumes/kubernetes.io~csi/v/mount'.encode()]
    assert driver.timeouts['NodePublishVolume'] == b'120000m'
    assert as_map(publish[7]) == {'word': hushed('sesame')}
    assert (context['size'], context['csi.storage.k8s.io/pod.uid']) == ('1', uid)
    assert context['csi.storage.k8s.io/ephemeral'] == 'true'
    assert json.loads(context['csi.storage.k8s.io/serviceAccount.tokens'])['vault']['token'].startswith('eyJ')
    assert await soon(lambda: driver.requests('NodeUnpublishVolume')) == [{1: publish[1], 2: publish[4]}]
    assert not driver.requests('NodeStageVolume')

    await pods.client.patch(CSIDRIVERS, driver.name, {'spec': {'serviceAccountTokenInSecrets': True}})
    assert await pods.script('true', 'q', nodeName=NODE, **more) == []
    publish = driver.requests('NodePublishVolume')[-1]
    assert ['csi.storage.k8s.io/serviceAccount.tokens' in as_map(publish[n]) for n in (7, 8)] == [True, False]
    await soon(lambda: driver.requests('NodeUnpublishVolume')[1:])
    driver.stop()
    await soon(lambda: listed(pods), lambda entries: not entries)


async def test_a_claim_is_attached_staged_once_and_released_although_agent_and_driver_fail(private_pods, driver):
    pods = private_pods
    name = driver.name
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': name}
    csi = {'driver': name, 'volumeHandle': 'h', 'nodeStageSecretRef': {'name': 'key', 'namespace': name}}
    volume = {'metadata': {'name': name}, 'spec': common | {'csi': csi, 'capacity': {'storage': '1Mi'}}}
    await pods.client.create(PERSISTENTVOLUMES, volume)
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=common | {'resources': {'requests': {'storage': '1Mi'}}})
    more = {'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}], 'container': mounted(('v', '/v'))}
    for pod in 'ab':
        await pods.create(pod, 'sh', '-c', 'trap exit TERM; sleep 600 & wait', nodeName=NODE, **more)

    async def attachments():
        return [a for a in (await pods.client.list(VOLUMEATTACHMENTS)).items if a['spec']['attacher'] == name]

    async def in_use():
        return (await pods.client.get(NODES, NODE))['status'].get('volumesInUse')

    assert await soon(in_use) == [f'kubernetes.io/csi/{name}^h']
    await soon(attachments)
    assert not driver.requests('NodeStageVolume')
    status = {'status': {'attached': True, 'attachmentMetadata': {'device': 'x'}}}
    await pods.client.patch(VOLUMEATTACHMENTS, attachment_name(name, 'h', NODE), status, subresource='status')
    for pod in 'ab':
        await pods.ready(pod)
    [stage] = driver.requests('NodeStageVolume')
    assert (as_map(stage[2]), as_map(stage[5])) == ({'device': 'x'}, {'word': hushed('sesame')})
    assert json.loads(pods.sh('plugin', f'cat {stage[3][0].decode()}/../vol_data.json'))['volumeHandle'] == 'h'
    pods.sh('a', 'echo hello > /v/file')

    pods.machine.kill(NODE)
    await pods.delete('a')
    assert [method for method, _ in driver.calls if 'NodeUn' in method] == ['NodeUnpublishVolume']
    assert pods.sh('b', 'cat /v/file') == 'hello'

    driver.stop()
    await soon(lambda: listed(pods), lambda entries: not entries)
    await pods.client.delete(PODS, 'b', name)
    await until(
        lambda: pods.kubectl('get', 'events'), lambda text: f'{name} not found in the list' in text, every_s=0.3
    )
    assert await attachments()
    pods.kubectl('delete', 'pod', 'b', '--force')
    await driver.start()
    await soon(attachments, lambda found: not found)
    assert driver.requests('NodeUnstageVolume') == [{1: [b'h'], 2: stage[3]}]
    assert not await in_use()
    assert pods.sh('plugin', f'grep -c {name} /proc/mounts; ls {KUBELET}/plugins/kubernetes.io/csi/{name}') == '0'
    assert 'crashed' not in (pods.machine.data / 'logs' / f'{NODE}.log').read_text()
    await pods.client.delete(PERSISTENTVOLUMES, name)


@pytest.mark.needs('root', 'loop-devices')
async def test_a_raw_device_is_published_and_expanded_before_its_pod_starts(private_pods, driver, device):
    pods = private_pods
    name = driver.name
    driver.device = device
    await pods.client.delete(CSIDRIVERS, name)
    await pods.client.create(CSIDRIVERS, {'metadata': {'name': name}, 'spec': {'attachRequired': False}})
    await claim(pods, 'Block', csi={'driver': name, 'volumeHandle': 'h'})

    async def capacity():
        return (await pods.client.get(PERSISTENTVOLUMECLAIMS, 'c', name))['status'].get('capacity')

    await soon(capacity)
    await pods.client.patch(PERSISTENTVOLUMES, name, {'spec': {'capacity': {'storage': '2Mi'}}})
    assert await pods.script('printf hello > /dev/raw', container=RAW, **CLAIMED) == []
    assert Path(device).read_bytes()[:5] == b'hello'
    assert await capacity() == {'storage': '2Mi'}
    publish = driver.requests('NodePublishVolume')[-1]  # a controller's write to the claim can cause a retry
    expand = driver.requests('NodeExpandVolume')[-1]
    devices = f'{KUBELET}/plugins/kubernetes.io/csi/volumeDevices'
    assert publish[3] == expand[4] == [f'{devices}/staging/{name}'.encode()]
    assert publish[4] == expand[2]
    assert publish[5] == expand[5] == [bytes.fromhex('0a00 1a020801')]
    await soon(lambda: driver.requests('NodeUnstageVolume'))
    await soon(lambda: pods.sh('plugin', f'echo {devices}/*/*'), lambda found: found.endswith('*'))


async def test_a_volume_is_not_published_until_an_ephemeral_container_uses_it(private_pods, driver):
    pods = private_pods
    pod = await pods.idle(nodeName=NODE, volumes=[{'name': 'v', 'csi': {'driver': driver.name}}])
    assert not driver.requests('NodePublishVolume')
    command = ['grep', '-q', '^inline /v tmpfs', '/proc/mounts']
    debug = mounted(('v', '/v'), name='debug', image=pod['spec']['containers'][0]['image'], command=command)
    change = {'spec': {'ephemeralContainers': [debug]}}
    await pods.client.patch(PODS, 'p', change, pods.namespace, subresource='ephemeralcontainers')
    pod = await pods.until('p', lambda p: 'terminated' in str(p['status'].get('ephemeralContainerStatuses')))
    assert pod['status']['ephemeralContainerStatuses'][0]['state']['terminated']['exitCode'] == 0
    await pods.delete('p')


async def test_a_volume_is_published_again_with_each_refresh_if_its_driver_asks(private_pods, driver):
    pods = private_pods
    await pods.client.patch(CSIDRIVERS, driver.name, {'spec': {'requiresRepublish': True}})
    await pods.idle(
        nodeName=NODE, volumes=[{'name': 'v', 'csi': {'driver': driver.name}}], container=mounted(('v', '/v'))
    )
    pods.kubectl('label', 'pod', 'p', 'refresh=now')
    await soon(lambda: len(driver.requests('NodePublishVolume')) > 1)
    await pods.delete('p')
