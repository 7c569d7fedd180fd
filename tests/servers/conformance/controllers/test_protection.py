"""Upstream's conformance tests of deletions that wait: a namespace's content, and a VolumeAttributesClass."""

import pytest

from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, PODS, SERVICEACCOUNTS, VOLUMEATTRIBUTESCLASSES
from kcore.meta.objects import deleting, get_condition, labels_of, name_of
from tests.support.conformance.controllers.workloads import template

conformance = pytest.mark.conformance


@conformance('OrderedNamespaceDeletion namespace deletion should delete pod first')
async def test_a_namespace_keeps_its_other_content_until_its_pods_are_gone(admin, agent, controllers, until, exists):
    await controllers('namespace', 'serviceaccount')
    space = 'fair'
    await admin.create(NAMESPACES, {'metadata': {'name': space}})
    await until(lambda: exists(admin, SERVICEACCOUNTS, 'default', space))
    meta = {'name': 'stall', 'namespace': space, 'finalizers': ['example.com/hold']}
    await admin.create(PODS, {'metadata': meta, 'spec': template()['spec']})
    await until(lambda: admin.get(PODS, 'stall', space), lambda pod: pod['status']['phase'] == 'Running')
    await admin.create(CONFIGMAPS, {'metadata': {'name': 'prices', 'namespace': space}, 'data': {'tea': '2'}})

    await admin.delete(NAMESPACES, space)
    await until(lambda: admin.get(NAMESPACES, space), lambda ns: get_condition(ns, 'NamespaceDeletionContentFailure'))
    assert (await admin.get(NAMESPACES, space))['status']['phase'] == 'Terminating'
    assert deleting(await admin.get(PODS, 'stall', space))
    assert await exists(admin, CONFIGMAPS, 'prices', space)
    await admin.patch(PODS, 'stall', {'metadata': {'finalizers': None}}, space)
    await until(lambda: exists(admin, NAMESPACES, space), lambda found: found is None)
    assert await exists(admin, PODS, 'stall', space) is None


@conformance('VolumeAttributesClass should run through the lifecycle of a VolumeAttributesClass')
async def test_a_volume_attributes_class_supports_every_verb(admin, controllers, until):
    await controllers('vacprotection')
    classes = VOLUMEATTRIBUTESCLASSES
    body = {'driverName': 'disks.example.com', 'parameters': {'speed': 'high'}}
    name = name_of(await admin.create(classes, {'metadata': {'generateName': 'first-'}, **body}))
    assert name_of(await admin.get(classes, name)) == name
    patched = await admin.patch(classes, name, {'metadata': {'labels': {name: 'patched'}}}, kind='strategic')
    assert labels_of(patched) == {name: 'patched'}
    await admin.delete(classes, name)
    await until(lambda: admin.list(classes, label_selector=f'{name}=patched'), lambda found: not found.items)

    second = await admin.create(classes, {'metadata': {'generateName': 'second-'}, **body})
    second['metadata']['labels'], selector = {name_of(second): 'updated'}, f'{name_of(second)}=updated'
    assert labels_of(await admin.update(classes, second)) == {name_of(second): 'updated'}
    assert len((await admin.list(classes, label_selector=selector)).items) == 1
    await admin.delete_collection(classes, label_selector=selector)
    await until(lambda: admin.list(classes, label_selector=selector), lambda found: not found.items)
