"""What a CSI driver is asked, and how its replies are read."""

import contextlib
import hashlib
import random
from dataclasses import replace

import pytest

from knode.node.errors import VolumeError
from knode.pods.csi import protocol
from knode.pods.csi.errors import CsiError
from knode.pods.csi.plan import CsiVolume
from knode.pods.csi.protocol import SINGLE_NODE_MULTI_WRITER, VOLUME_MOUNT_GROUP, encode

POD = {'metadata': {'name': 'p', 'namespace': 'n', 'uid': 'u'}, 'spec': {'securityContext': {'fsGroup': 7}}}


def csi(mode='ReadWriteOnce', settings=None, **source):
    """A persistent volume with this access mode, or an inline one for None."""
    source = {'driver': 'd', 'volumeHandle': 'h', **source}
    if mode is None:
        return CsiVolume(POD, {'name': 'v', 'csi': source}, None, settings)
    volume = {'metadata': {'name': 'pv'}, 'spec': {'csi': source, 'accessModes': [mode]}}
    return CsiVolume(POD, {'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}, volume, settings)


@pytest.mark.parametrize(
    ('mode', 'of_driver', 'wire'),
    [
        ('ReadWriteOnce', (), '1200 1a020801'),
        ('ReadWriteOncePod', (), '1200 1a020801'),
        ('ReadOnlyMany', (), '1200 1a020803'),
        ('ReadWriteMany', (), '1200 1a020805'),
        ('ReadWriteOncePod', (SINGLE_NODE_MULTI_WRITER,), '1200 1a020806'),
        ('ReadWriteOnce', (SINGLE_NODE_MULTI_WRITER,), '1200 1a020807'),
        (None, (VOLUME_MOUNT_GROUP,), '12031a0137 1a020801'),
    ],
)
def test_the_capability_names_a_mount_with_the_access_mode_that_the_driver_knows(mode, of_driver, wire):
    assert csi(mode).capability(of_driver) == bytes.fromhex(wire)


@pytest.mark.parametrize(
    ('policy', 'mode', 'source', 'of_driver', 'applied'),
    [
        (None, 'ReadWriteOnce', {'fsType': 'ext4'}, (), True),
        (None, None, {'fsType': 'ext4'}, (), True),
        (None, 'ReadWriteOnce', {}, (), False),
        (None, 'ReadWriteMany', {'fsType': 'ext4'}, (), False),
        ('File', 'ReadWriteMany', {}, (), True),
        ('File', None, {'readOnly': True}, (), False),
        ('File', 'ReadWriteOnce', {}, (VOLUME_MOUNT_GROUP,), False),
        ('None', 'ReadWriteOnce', {'fsType': 'ext4'}, (), False),
    ],
)
def test_the_node_applies_fs_group_as_the_drivers_policy_says(policy, mode, source, of_driver, applied):
    assert csi(mode, {'fsGroupPolicy': policy}, **source).gets_group(of_driver) is applied


@pytest.mark.parametrize(('mode', 'modes'), [(None, None), (None, ['Persistent']), ('ReadWriteOnce', ['Ephemeral'])])
def test_a_volume_needs_a_driver_that_lists_its_lifecycle_mode(mode, modes):
    with pytest.raises(VolumeError, match='not supported by driver d'):
        csi(mode, modes and {'volumeLifecycleModes': modes}).check()


def test_only_the_pod_makes_a_volume_read_only_and_its_persistent_volume_does_not():
    persistent = csi(readOnly=True)
    assert not persistent.read_only
    assert replace(persistent, volume={'persistentVolumeClaim': {'readOnly': True}}).read_only
    assert csi(None, readOnly=True).read_only


def test_an_inline_volume_can_neither_pose_as_another_pod_nor_name_another_namespaces_secret():
    forged = {'csi.storage.k8s.io/pod.namespace': 'other'}
    inline = csi(None, {'podInfoOnMount': True}, volumeAttributes=forged, ref={'name': 's', 'namespace': 'other'})
    assert inline.context()['csi.storage.k8s.io/pod.namespace'] == 'n'
    assert inline.secret('ref') == ('s', 'n')


def test_a_damaged_reply_is_read_or_refused_but_never_crashes():
    rng = random.Random(1)
    reply = encode((1, encode((1, encode((1, 5))))), (2, 9), (3, encode((1, {'k': 'v'}))))
    for _ in range(300):
        damaged = bytearray(reply[: rng.randint(1, len(reply))])
        damaged[rng.randrange(len(damaged))] = rng.randrange(256)
        for read in (protocol.plugin_info, protocol.node_info, protocol.capabilities):
            with contextlib.suppress(CsiError):
                assert read(bytes(damaged)) is not None


@pytest.mark.parametrize(
    ('mode', 'settings', 'needed'),
    [
        ('ReadWriteOnce', None, True),
        ('ReadWriteOnce', {'attachRequired': True}, True),
        ('ReadWriteOnce', {'attachRequired': False}, False),
        (None, {'attachRequired': True}, False),
    ],
)
def test_only_a_persistent_volume_is_attached_unless_its_driver_declines(mode, settings, needed):
    assert csi(mode, settings).needs_attachment is needed


def test_an_inline_volume_has_a_handle_of_its_pod_and_tells_its_driver_so():
    told = {'podInfoOnMount': True}
    inline = csi(None, told)
    assert (inline.name, inline.handle) == ('v', f'csi-{hashlib.sha256(b"uv").hexdigest()}')
    assert (csi().name, csi().handle) == ('pv', 'h')
    assert [one.context()['csi.storage.k8s.io/ephemeral'] for one in (inline, csi(settings=told))] == ['true', 'false']
    assert csi(volumeAttributes={'a': 'b'}).context() == {'a': 'b'}
    assert (csi(ref={'name': 's', 'namespace': 'other'}).secret('ref'), csi().secret('ref')) == (('s', 'other'), None)


def test_mount_options_reach_the_driver_and_a_block_volume_has_no_mount_and_no_group():
    volume = csi(settings={'fsGroupPolicy': 'File'})
    volume.persistent['spec']['mountOptions'] = ['ro']
    assert volume.capability(()) == bytes.fromhex('12041202726f 1a020801')
    volume.persistent['spec']['volumeMode'] = 'Block'
    assert (volume.capability(()), volume.gets_group(())) == (bytes.fromhex('0a00 1a020801'), False)
