"""Binding, protection and attachment of volumes."""

from typing import Any

from kcore.meta.objects import Obj, name_of
from tests.twin.scenarios.kubelet import HOST
from tests.twin.scenarios.play import Play, scenario

CLAIM = 'PersistentVolumeClaim/data'
USES_CLAIM = [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}]


def claim_spec(p: Play, size: str = '1Gi', **more: Any) -> Obj:
    resources = {'requests': {'storage': size}}
    return {'accessModes': ['ReadWriteOnce'], 'resources': resources, 'storageClassName': p.namespace, **more}


async def volume(p: Play, name: str, size: str = '1Gi', **more: Any) -> str:
    target = f'PersistentVolume/{p.namespace}-{name}'
    source = {} if more.keys() & {'csi', 'local'} else {'nfs': {'server': 'nfs.example.com', 'path': '/'}}
    spec = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': size}, 'storageClassName': p.namespace}
    await p.create(target, {**spec, **source, **more})
    await p.status(target, phase='Available')
    return target


async def bound_claim(p: Play, **more: Any) -> None:
    await p.create(CLAIM, claim_spec(p, **more))
    await p.status(CLAIM, phase='Bound')


@scenario()
async def claim_takes_the_smallest_volume_that_fits(p: Play) -> None:
    await volume(p, 'small', '1Gi')
    await volume(p, 'large', '9Gi')
    await volume(p, 'block', '2Gi', volumeMode='Block')
    fitting = await volume(p, 'fitting', '3Gi')
    await bound_claim(p, size='2Gi')
    await p.look()
    await p.delete(CLAIM)
    await p.status(fitting, phase='Released')
    await p.look()
    await p.patch(fitting, spec={'claimRef': None})
    await p.status(fitting, phase='Available')


@scenario()
async def claims_find_no_volume(p: Play) -> None:
    small = await volume(p, 'small')
    await p.create('PersistentVolumeClaim/classless', claim_spec(p, storageClassName=''))
    await p.create('PersistentVolumeClaim/unknown', claim_spec(p, storageClassName='unknown'))
    await p.create('PersistentVolumeClaim/large', claim_spec(p, '5Gi', volumeName=small.split('/')[1]))
    for reason in ('FailedBinding', 'ProvisioningFailed', 'VolumeMismatch'):
        await p.event(reason)


@scenario()
async def claim_waits_for_an_external_provisioner(p: Play) -> None:
    await p.create(f'StorageClass/{p.namespace}', provisioner='example.com/disks')
    await p.look()
    await p.create(CLAIM, claim_spec(p))
    await p.event('ExternalProvisioning')


@scenario()
async def volume_without_a_deleter_fails(p: Play) -> None:
    target = await volume(p, 'disk', persistentVolumeReclaimPolicy='Delete')
    await bound_claim(p)
    await p.delete(CLAIM)
    await p.status(target, phase='Failed')


@scenario()
async def claim_and_volume_in_use_are_protected(p: Play) -> None:
    target = await volume(p, 'disk')
    await bound_claim(p)
    await p.look()
    await p.pod('user', volumes=USES_CLAIM)
    await p.running(1)
    await p.delete(CLAIM)
    await p.delete(target)
    await p.look()
    await p.kubelet.report(p.get('Pod/user'), exit_code=0)
    await p.look()
    await p.delete('Pod/user')
    await p.gone(target)


@scenario()
async def claim_loses_its_volume(p: Play) -> None:
    target = await volume(p, 'disk')
    await bound_claim(p)
    await p.delete(target)
    await p.patch(target, metadata={'finalizers': None})
    await p.status(CLAIM, phase='Lost')


@scenario(slow=True)
async def claim_waits_for_its_first_consumer(p: Play) -> None:
    delayed = {'provisioner': 'kubernetes.io/no-provisioner', 'volumeBindingMode': 'WaitForFirstConsumer'}
    await p.create(f'StorageClass/{p.namespace}', **delayed)
    term = {'matchExpressions': [{'key': HOST, 'operator': 'In', 'values': [p.nodes[2]]}]}
    await volume(p, 'disk', local={'path': '/disk'}, nodeAffinity={'required': {'nodeSelectorTerms': [term]}})
    await p.create(CLAIM, claim_spec(p))
    await p.event('WaitForFirstConsumer')
    await p.look()
    await p.pod('user', volumes=USES_CLAIM, nodeSelector=None)
    await p.running(1)


@scenario()
async def pod_owns_its_ephemeral_claim(p: Play) -> None:
    template = {'metadata': {'labels': {'for': 'scratch'}}, 'spec': claim_spec(p)}
    volumes = [{'name': 'scratch', 'ephemeral': {'volumeClaimTemplate': template}}]
    await p.pod('user', volumes=volumes, schedulerName='none')
    await p.event('ProvisioningFailed')
    await p.look()
    await p.delete('Pod/user')
    await p.count('PersistentVolumeClaim', 0)


@scenario(alone=True)
async def volume_is_attached_and_detached(p: Play) -> None:
    await p.create(f'CSIDriver/{p.namespace}', {'attachRequired': True})
    await volume(p, 'disk', csi={'driver': p.namespace, 'volumeHandle': 'disk'})
    await bound_claim(p)
    await p.look()
    await p.pod('user', volumes=USES_CLAIM)
    (attachment,) = await p.count('VolumeAttachment', 1)
    await p.patch(f'VolumeAttachment/{name_of(attachment)}', 'status', status={'attached': True})
    await p.event('SuccessfulAttachVolume')
    await p.look()
    await p.delete('Pod/user')
    await p.count('VolumeAttachment', 0)


@scenario()
async def claim_asks_to_grow(p: Play) -> None:
    await p.create(f'StorageClass/{p.namespace}', provisioner='example.com/disks', allowVolumeExpansion=True)
    await volume(p, 'disk', csi={'driver': 'disks.example.com', 'volumeHandle': 'disk'})
    await bound_claim(p)
    await p.patch(CLAIM, spec={'resources': {'requests': {'storage': '2Gi'}}})
    await p.event('ExternalExpanding')


@scenario()
async def claims_name_or_select_their_volumes(p: Play) -> None:
    named, _, selected = [await volume(p, name) for name in ('named', 'other', 'selected')]
    await p.patch(selected, metadata={'labels': {'speed': 'high'}})
    await p.look()
    await bound_claim(p, volumeName=named.split('/')[1])
    await p.create('PersistentVolumeClaim/late', claim_spec(p, volumeName=named.split('/')[1]))
    await p.create('PersistentVolumeClaim/fast', claim_spec(p, selector={'matchLabels': {'speed': 'high'}}))
    await p.status(selected, phase='Bound')
