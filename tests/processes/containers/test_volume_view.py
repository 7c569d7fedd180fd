"""The pods' volumes in a node's /var/lib/kubelet/pods, as a backup agent uses them."""

from pathlib import Path

import pytest

from kcore.meta.gvk import CONFIGMAPS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, SECRETS
from kcore.meta.objects import annotations_of, uid_of
from tests.support.containers.loop_devices import CLAIMED, RAW, claim, device, is_free
from tests.support.containers.nodes import NODE, soon
from tests.support.containers.volumes import host_paths, mounted
from tests.support.hush import hushed

__all__ = ['device']

VIEW = '/var/lib/kubelet/pods'
VIEWER = {'volumes': host_paths(p=VIEW), 'container': mounted(('p', '/p', {'mountPropagation': 'HostToContainer'}))}
CLAIM = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}


async def start(pods, name, volumes, **more):
    """Start a pod that mounts each volume at /m/NAME, and return its uid."""
    listed = [{'name': key, **source} for key, source in volumes.items()]
    container = mounted(*((key, f'/m/{key}') for key in volumes))
    return uid_of(await pods.idle(name, nodeName=NODE, volumes=listed, container=container, **more))


async def start_with_claim(pods, name):
    """Start a pod whose new claim `data` has a file, and return the volume's path in the view."""
    await pods.make(PERSISTENTVOLUMECLAIMS, 'data', spec=CLAIM)
    volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}]
    more = {'volumes': volumes, 'container': mounted(('v', '/v')), 'nodeSelector': {'kubernetes.io/hostname': NODE}}
    uid = uid_of(await pods.idle(name, **more))
    pods.sh(name, 'echo kept > /v/file')
    volume = (await pods.client.get(PERSISTENTVOLUMECLAIMS, 'data', pods.namespace))['spec']['volumeName']
    return f'{uid}/volumes/kubernetes.io~local-volume/{volume}'


async def test_a_viewer_reads_and_writes_the_volumes_of_earlier_and_later_pods(private_pods):
    pods = private_pods
    await pods.make(CONFIGMAPS, 'm', data={'file': 'map'})
    await pods.make(SECRETS, 's', stringData={'file': hushed('word')})
    volumes = {
        'disk': {'emptyDir': {}},
        'memory': {'emptyDir': {'medium': 'Memory'}},
        'map': {'configMap': {'name': 'm'}},
        'secret': {'secret': {'secretName': 's'}},
        'fields': {'downwardAPI': {'items': [{'path': 'file', 'fieldRef': {'fieldPath': 'metadata.name'}}]}},
        'both': {'projected': {'sources': [{'configMap': {'name': 'm'}}]}},
        'host': {'hostPath': {'path': '/mnt'}},
    }
    uids = {'earlier': await start(pods, 'earlier', volumes, automountServiceAccountToken=False)}
    await pods.idle('viewer', nodeName=NODE, **VIEWER)
    uids['later'] = await start(pods, 'later', volumes, automountServiceAccountToken=False)
    await start(pods, 'bare', {}, automountServiceAccountToken=False)
    for name, uid in uids.items():
        pods.sh(name, 'printf disk > /m/disk/file; printf memory > /m/memory/file')
        found = pods.sh('viewer', f'cd /p/{uid}/volumes; for d in */*; do echo "$d $(cat $d/file)"; done')
        assert sorted(found.replace('kubernetes.io~', '').splitlines()) == [
            'configmap/map map',
            f'downward-api/fields {name}',
            'empty-dir/disk disk',
            'empty-dir/memory memory',
            'projected/both map',
            f'secret/secret {hushed("word")}',
        ]
        pods.sh('viewer', f'for d in /p/{uid}/volumes/*empty-dir/*; do echo restored > $d/new; done')
        assert pods.sh(name, 'cat /m/disk/new /m/memory/new').split() == ['restored', 'restored']

    running = await pods.client.list(PODS, field_selector=f'spec.nodeName={NODE},status.phase=Running')
    expected = {annotations_of(pod).get('kubernetes.io/config.mirror', uid_of(pod)) for pod in running.items}
    assert expected <= set(pods.sh('viewer', 'ls /p').split())
    await pods.delete('later')
    await soon(lambda: uids['later'] not in pods.sh('viewer', 'ls /p'))


async def test_a_claim_keeps_its_files_when_its_pod_leaves_the_view_while_the_agent_is_killed(private_pods):
    pods = private_pods
    await pods.idle('viewer', nodeName=NODE, **VIEWER)
    path = await start_with_claim(pods, 'first')
    assert pods.sh('viewer', f'cat /p/{path}/file') == 'kept'
    pods.machine.kill(NODE, 'STOP')
    pods.kubectl('delete', 'pod', 'first', '--force')
    pods.machine.kill(NODE)
    uid = await start(pods, 'second', {'v': {'persistentVolumeClaim': {'claimName': 'data'}}})
    await soon(lambda: path.partition('/')[0] not in pods.sh('viewer', 'ls /p'))
    assert pods.sh('second', 'cat /m/v/file') == 'kept'
    assert pods.sh('viewer', f'cat /p/{uid}/volumes/*local-volume/*/file') == 'kept'
    mount_points = [line.split()[4] for line in pods.sh('viewer', 'grep " /p/" /proc/self/mountinfo').splitlines()]
    assert sorted(mount_points) == sorted(set(mount_points))  # the new agent has mounted nothing twice
    assert str(pods.machine.data) not in Path('/proc/self/mountinfo').read_text()


async def test_a_path_in_the_view_is_never_recycled(private_pods):
    pods = private_pods
    await pods.idle('viewer', nodeName=NODE, **VIEWER)
    path = await start_with_claim(pods, 'owner')
    source = {'hostPath': {'path': f'{VIEW}/{path}'}, 'persistentVolumeReclaimPolicy': 'Recycle'}
    spec = {**source, 'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Mi'}, 'storageClassName': 'by-hand'}
    await pods.client.create(PERSISTENTVOLUMES, {'metadata': {'name': pods.namespace}, 'spec': spec})
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=CLAIM | {'storageClassName': 'by-hand'})
    await start(pods, 'reader', {'v': {'persistentVolumeClaim': {'claimName': 'c'}}})
    assert pods.sh('reader', 'cat /m/v/file') == 'kept'
    await pods.delete('reader')
    await pods.client.delete(PERSISTENTVOLUMECLAIMS, 'c', pods.namespace)
    await pods.event('VolumeFailedRecycle', 'never recycled', of_node=True)
    assert pods.sh('owner', 'cat /v/file') == 'kept'
    await pods.client.delete(PERSISTENTVOLUMES, pods.namespace)


@pytest.mark.parametrize('image', ['host:/bin/sh', 'docker.io/library/busybox'])
async def test_a_container_with_the_machines_files_does_not_get_the_view(private_pods, image):
    pods = private_pods
    await pods.make(SECRETS, 's', stringData={'file': hushed('word')})
    await pods.idle('viewer', nodeName=NODE, **VIEWER)
    uid = await start(pods, 'owner', {'s': {'secret': {'secretName': 's'}}})
    outside = f'{pods.machine.data}/{NODE}/root{VIEW}/{uid}/volumes/kubernetes.io~secret'
    script = f'find {outside} -mindepth 1; grep -c {uid} /proc/self/mountinfo'
    more = {'volumes': host_paths(v='/mnt'), 'container': mounted(('v', '/v'), imagePullPolicy='Never')}
    assert await pods.script(script, image=image, nodeName=NODE, **more) == [f'{outside}/s', '0']


@pytest.mark.needs('root', 'loop-devices', 'mount', 'e2fsprogs')
@pytest.mark.parametrize('user', ['root'], indirect=True)
async def test_a_disk_is_shown_and_is_free_once_its_pod_has_ended(private_pods, device):
    pods = private_pods
    await pods.idle('viewer', nodeName=NODE, **VIEWER)
    await claim(pods, 'Filesystem', local={'path': device})
    script = 'echo kept > /v/file; until [ -e /v/end ]; do sleep 0.1; done'
    await pods.create('p', 'sh', '-c', script, container=mounted(('v', '/v')), **CLAIMED)
    uid = uid_of(await pods.running('p'))
    pods.sh('viewer', f'cd /p/{uid}/volumes/*local-volume/* && test -d lost+found && touch end')
    await pods.phase('p', 'Succeeded')
    await soon(lambda: is_free(device))


@pytest.mark.needs('root', 'loop-devices', 'mount')
@pytest.mark.parametrize('user', ['root'], indirect=True)
async def test_a_raw_device_is_a_link_in_the_view(private_pods, device):
    pods = private_pods
    await pods.idle('viewer', nodeName=NODE, **VIEWER)
    await claim(pods, 'Block', local={'path': device})
    uid = uid_of(await pods.idle(container=RAW, **CLAIMED))
    assert pods.sh('viewer', f'readlink /p/{uid}/volumeDevices/kubernetes.io~local-volume/*') == device
    await pods.delete('p')
    await soon(lambda: uid not in pods.sh('viewer', 'ls /p'))
