"""`local` volumes whose path is a block device."""

from pathlib import Path

import pytest

from tests.support.containers.loop_devices import CLAIMED, RAW, as_administrator, claim, device, is_free
from tests.support.containers.nodes import soon
from tests.support.containers.volumes import mounted

__all__ = ['device']
pytestmark = pytest.mark.needs('root', 'loop-devices', 'mount', 'e2fsprogs')


async def test_a_container_writes_to_a_raw_device_which_no_pod_can_mount(pods, device):
    await claim(pods, 'Block', local={'path': device})
    script = 'test -b /dev/raw && printf hello > /dev/raw && echo written'
    assert await pods.script(script, container=RAW, **CLAIMED) == ['written']
    assert Path(device).read_bytes()[:6] == b'hello\0'

    await pods.create('q', 'true', container=mounted(('v', '/v')), **CLAIMED)
    await pods.event('FailedMount', 'volume v has volumeMode Block, but is specified in volumeMounts')


async def test_only_root_formats_and_mounts_a_disk_which_keeps_its_files(pods, user, device):
    await claim(pods, 'Filesystem', local={'path': device}, mountOptions=['noatime'])
    assert await pods.script('echo unused', 'unused', **CLAIMED) == ['unused']
    assert not any(Path(device).read_bytes())

    more = {'container': mounted(('v', '/v'), ('v', '/sub', {'subPath': 'sub'})), **CLAIMED}
    if user != 'root':
        await pods.create('p', 'true', **more)
        await pods.event('FailedMount', f'{device} is a block device, which only an agent that runs as root')
        return
    await pods.idle(securityContext={'fsGroup': 2000, 'runAsUser': 1000}, **more)
    assert pods.sh('p', 'echo one > /sub/file; grep " /v " /proc/mounts').startswith(
        f'{device} /v ext4 rw,nodev,noatime'
    )
    assert await pods.script('cat /v/sub/file; echo two > /sub/file', 'beside', **more) == ['one']
    assert device not in Path('/proc/mounts').read_text().split()
    await pods.delete('p')
    await soon(lambda: is_free(device))
    assert await pods.script('cat /sub/file', 'later', **more) == ['two']


@pytest.mark.parametrize('user', ['root'], indirect=True)
async def test_a_device_with_other_data_is_not_formatted(pods, device):
    as_administrator('mkswap', device)
    before = Path(device).read_bytes()
    await claim(pods, 'Filesystem', local={'path': device})
    await pods.create('p', 'true', container=mounted(('v', '/v')), **CLAIMED)
    await pods.event('FailedMount', 'mount failed with exit code 32')
    assert Path(device).read_bytes() == before
    # The agent goes on trying, and the next test gets a device with the same path.
    await pods.delete('p')


@pytest.mark.parametrize('user', ['root'], indirect=True)
async def test_a_reader_changes_no_byte_of_a_disk_and_a_second_pod_not_its_group(pods, device):
    as_administrator('mkfs.ext4', '-q', device)
    before = Path(device).read_bytes()
    await claim(pods, 'Filesystem', local={'path': device})
    writing = {'container': mounted(('v', '/v')), **CLAIMED}
    reading = writing | {'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c', 'readOnly': True}}]}
    assert await pods.script('ls /v', 'reader', securityContext={'fsGroup': 3000}, **reading) == ['lost+found']
    await soon(lambda: is_free(device))
    assert Path(device).read_bytes() == before

    await pods.idle(securityContext={'fsGroup': 1000}, **writing)
    [listing] = await pods.script('ls -ldn /v', 'second', securityContext={'fsGroup': 2000}, **writing)
    assert listing.split()[3] == '1000'
    assert await pods.script('touch /v/file 2>&- || echo refused', 'beside', **reading) == ['refused']
