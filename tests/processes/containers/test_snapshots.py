"""A snapshot of a volume that a running pod writes to."""

from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PODS
from tests.lab.waiting import until

WRITER = 'trap exit TERM; cd /data; n=0; while echo >>$((n % 500)); do n=$((n + 1)); [ $n = 500 ] && echo busy; done'
"""Appends to 500 files in turn. At any moment their sizes fall, by one byte at most."""


async def claim(pods, name, **spec):
    """Create a claim, and return the fields of a pod that mounts it."""
    spec |= {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '10Mi'}}}
    metadata = {'name': name, 'namespace': pods.namespace}
    await pods.client.create(PERSISTENTVOLUMECLAIMS, {'metadata': metadata, 'spec': spec})
    return {
        'container': {'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]},
        'volumes': [{'name': 'data', 'persistentVolumeClaim': {'claimName': name}}],
    }


async def test_a_snapshot_of_a_busy_volume_is_from_one_moment(pods):
    await pods.create('writer', 'sh', '-c', WRITER, **await claim(pods, 'busy'))
    await pods.ready('writer')
    await until(lambda: pods.logs('writer'), every_s=0.1)
    metadata = {'name': 's', 'namespace': pods.namespace}
    spec = {'source': {'persistentVolumeClaimName': 'busy'}}
    await pods.client.create(SNAPSHOTS, {'metadata': metadata, 'spec': spec})
    await until(
        lambda: pods.client.get(SNAPSHOTS, 's', pods.namespace),
        lambda snapshot: snapshot.get('status', {}).get('readyToUse'),
        every_s=0.1,
    )
    await pods.client.delete(PODS, 'writer', pods.namespace)
    source = {'apiGroup': SNAPSHOTS.group, 'kind': SNAPSHOTS.kind, 'name': 's'}
    *lines, _total = await pods.script('cd /data; wc -c ? ?? ???', **await claim(pods, 'copy', dataSource=source))
    sizes = [int(line.split()[0]) for line in lines]
    assert len(sizes) == 500
    assert sizes == sorted(sizes, reverse=True)
    assert sizes[0] - sizes[-1] <= 1
