"""Conformance tests that take the kinds of dynamic resource allocation through every verb."""

import pytest

from kcore.meta.devices import DEVICECLASSES, DEVICETAINTRULES, RESOURCECLAIMS, RESOURCECLAIMTEMPLATES, RESOURCESLICES
from tests.support.conformance.crud import crud

conformance = pytest.mark.conformance
CLAIM = {'spec': {'devices': {'requests': [{'name': 'lens', 'exactly': {'deviceClassName': 'cameras.example.com'}}]}}}
LABELLED = {'metadata': {'labels': {'example.com.rack': 'top'}}}
MERGING = ('strategic-merge-patch', 'apply-patch', 'merge-patch')


@conformance('CRUD Tests resource.k8s.io/v1 DeviceClass')
async def test_a_device_class_supports_every_verb(api):
    initial, update = ({'spec': {'selectors': [{'cel': {'expression': text}}]}} for text in ('true', '2 > 1'))
    await crud(api, DEVICECLASSES, initial, update)


@conformance('CRUD Tests resource.k8s.io/v1 ResourceClaim')
async def test_a_resource_claim_supports_every_verb_and_every_kind_of_patch(api):
    status = {'status': {'allocation': {}}}
    label = [{'op': 'add', 'path': '/metadata/labels/example.com.rack', 'value': 'top'}]
    allocate = [{'op': 'add', 'path': '/status/allocation', 'value': {}}]
    await crud(
        api,
        RESOURCECLAIMS,
        CLAIM,
        LABELLED,
        patches=dict.fromkeys(MERGING, LABELLED) | {'json-patch': label},
        status=status,
        status_patches=dict.fromkeys(MERGING, status) | {'json-patch': allocate},
    )


@conformance('CRUD Tests resource.k8s.io/v1 ResourceClaimTemplate')
async def test_a_resource_claim_template_supports_every_verb(api):
    await crud(api, RESOURCECLAIMTEMPLATES, {'spec': CLAIM}, LABELLED)


@conformance('CRUD Tests resource.k8s.io/v1 ResourceSlice')
async def test_a_resource_slice_supports_every_verb(api):
    pool = {'name': 'studio', 'generation': 1, 'resourceSliceCount': 1}
    initial = {'spec': {'driver': 'cameras.example.com', 'pool': pool, 'nodeName': 'attic'}}
    await crud(api, RESOURCESLICES, initial, {'spec': {'devices': [{'name': 'wide'}]}})


@conformance('CRUD Tests resource.k8s.io/v1 DeviceTaintRule')
async def test_a_device_taint_rule_supports_every_verb(api):
    initial = {'spec': {'taint': {'key': 'dusty', 'effect': 'NoSchedule'}}}
    condition = {'type': 'Cleaned', 'status': 'True', 'reason': 'Wiped', 'lastTransitionTime': '2026-01-01T00:00:00Z'}
    status = {'status': {'conditions': [condition]}}
    update = {'spec': {'taint': {'effect': 'NoExecute'}}}
    await crud(api, DEVICETAINTRULES, initial, update, status=status, status_patches={MERGING[0]: status})
