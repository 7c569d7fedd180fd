"""Conformance tests that take the kinds of storage through every verb."""

import pytest

from kcore.meta.objects import Obj
from tests.support.conformance.verbs import life, through_status

conformance = pytest.mark.conformance


@conformance('StorageClasses CSI Conformance should run through the lifecycle of a StorageClass')
async def test_a_storage_class_supports_every_verb(api):
    await life(api, 'storage.k8s.io/v1', 'storageclasses', {'provisioner': 'example.com/p'}, None)


@conformance('CSIInlineVolumes should run through the lifecycle of a CSIDriver')
async def test_a_csi_driver_supports_every_verb(api):
    await life(api, 'storage.k8s.io/v1', 'csidrivers', {'spec': {'attachRequired': False}}, None)


@conformance('CSINodes CSI Conformance should run through the lifecycle of a csinode')
async def test_a_csi_node_supports_every_verb(api):
    await life(api, 'storage.k8s.io/v1', 'csinodes', {'spec': {'drivers': []}}, None)


@conformance('CSIStorageCapacity should support CSIStorageCapacities API operations')
async def test_a_csi_storage_capacity_supports_every_verb(api):
    await life(api, 'storage.k8s.io/v1', 'csistoragecapacities', {'storageClassName': 'x', 'capacity': '1Gi'})


ATTACHMENT = {'spec': {'attacher': 'example.com', 'nodeName': 'n', 'source': {'persistentVolumeName': 'v'}}}


@conformance('VolumeAttachment Conformance should run through the lifecycle of a VolumeAttachment')
async def test_a_volume_attachment_supports_every_verb(api):
    await life(api, 'storage.k8s.io/v1', 'volumeattachments', ATTACHMENT, None)


@conformance('VolumeAttachment Conformance should apply changes to a volumeattachment status')
async def test_the_status_of_a_volume_attachment_can_be_written(api):
    path = '/apis/storage.k8s.io/v1/volumeattachments'
    await api.post(path, {'metadata': {'name': 'v'}, **ATTACHMENT})
    await through_status(api, f'{path}/v', {'attached': True}, annotates=False)


VOLUME: Obj = {
    'spec': {
        'capacity': {'storage': '2Gi'},
        'accessModes': ['ReadWriteOnce'],
        'persistentVolumeReclaimPolicy': 'Retain',
        'csi': {'driver': 'example.com', 'volumeHandle': 'h'},
        'storageClassName': 'x',
    }
}
CLAIM: Obj = {
    'spec': {
        'accessModes': ['ReadWriteOnce'],
        'resources': {'requests': {'storage': '1Gi'}},
        'storageClassName': 'x',
    }
}


@conformance('PersistentVolumes CSI Conformance should run through the lifecycle of a PV and a PVC')
async def test_persistent_volumes_and_claims_support_every_verb(api):
    await life(api, 'v1', 'persistentvolumes', VOLUME, None)
    await life(api, 'v1', 'persistentvolumeclaims', CLAIM)


@conformance('PersistentVolumes CSI Conformance should apply changes to a pv/pvc status')
async def test_the_status_of_persistent_volumes_and_claims_can_be_written(api):
    claims = '/api/v1/namespaces/default/persistentvolumeclaims'
    await api.post('/api/v1/persistentvolumes', {'metadata': {'name': 'v'}, **VOLUME})
    await api.post(claims, {'metadata': {'name': 'c'}, **CLAIM})
    await through_status(api, '/api/v1/persistentvolumes/v', {'phase': 'Failed', 'message': 'm', 'reason': 'Worn'})
    condition = {'type': 'Inspected', 'status': 'True', 'lastTransitionTime': '2026-01-01T00:00:00Z'}
    await through_status(api, f'{claims}/c', {'conditions': [condition]})


@conformance('CSIInlineVolumes should support CSIVolumeSource in Pod API')
async def test_a_pod_may_carry_an_inline_csi_volume(api):
    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    label = {'security.kubernetes.io/csi-ephemeral-volume-profile': 'restricted'}
    spec = {'volumeLifecycleModes': ['Ephemeral'], 'podInfoOnMount': True}
    await api.post(
        '/apis/storage.k8s.io/v1/csidrivers', {'metadata': {'name': 'd.example.com', 'labels': label}, 'spec': spec}
    )
    volume = {'name': 'v', 'csi': {'driver': 'd.example.com', 'readOnly': True, 'volumeAttributes': {'a': 'b'}}}
    mount = {'name': 'v', 'mountPath': '/mnt'}
    pod = {'spec': {'containers': [{'name': 'c', 'image': 'i', 'volumeMounts': [mount]}], 'volumes': [volume]}}
    await life(api, 'v1', 'pods', pod)
    made = await api.post('/api/v1/namespaces/default/pods', {'metadata': {'name': 'p'}, **pod})
    assert volume in made.json['spec']['volumes']
