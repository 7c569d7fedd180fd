"""A block device for a test, and a claim of a hand-made PersistentVolume."""

import errno
import os
import subprocess

import pytest

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from tests.support.containers.nodes import NODE

CLAIMED = {'nodeName': NODE, 'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]}
"""The part of a pod's spec by which it has the claim as its volume `v`."""
RAW = {'volumeDevices': [{'name': 'v', 'devicePath': '/dev/raw'}]}
"""The part of a container's spec by which it has that volume as a device."""


def as_administrator(*command):
    return subprocess.check_output(command, env={'PATH': '/usr/sbin:/sbin:/usr/bin:/bin'}, text=True).strip()


@pytest.fixture
def device(tmp_path):
    """The path of an empty block device of 8 MiB."""
    image = tmp_path / 'disk'
    image.write_bytes(bytes(8 << 20))
    path = as_administrator('losetup', '--find', '--show', image)
    yield path
    as_administrator('losetup', '--detach', path)


async def claim(pods, mode, *, annotations=None, **volume):
    """Make the claim `c` with this volumeMode, and for it a PersistentVolume with these fields."""
    name = pods.namespace
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': name, 'volumeMode': mode}
    on_node = {'matchExpressions': [{'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': [NODE]}]}
    volume |= {'capacity': {'storage': '1Mi'}, 'nodeAffinity': {'required': {'nodeSelectorTerms': [on_node]}}}
    metadata = {'name': name, 'annotations': annotations}
    await pods.client.create(PERSISTENTVOLUMES, {'metadata': metadata, 'spec': common | volume})
    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=common | {'resources': {'requests': {'storage': '1Mi'}}})


def is_free(path):
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_EXCL))
    except OSError as e:
        if e.errno != errno.EBUSY:
            raise
        return False
    return True
