"""Conformance tests that take the kinds of dynamic resource allocation through every verb."""

from __future__ import annotations

import pytest

from kcore.meta.devices import DEVICECLASSES, DEVICETAINTRULES, RESOURCECLAIMS, RESOURCECLAIMTEMPLATES, RESOURCESLICES
from tests.support.conformance.crud import crud

conformance = pytest.mark.conformance
CLAIM = {'spec': {'devices': {'requests': [{'name': 'req-0', 'exactly': {'deviceClassName': 'dra.example.com'}}]}}}
LABELLED = {'metadata': {'labels': {'test.dra.example.com': 'test'}}}
MERGING = ('strategic-merge-patch', 'apply-patch', 'merge-patch')


@conformance('CRUD Tests resource.k8s.io/v1 DeviceClass')
async def test_a_device_class_supports_every_verb(api):
    initial, update = ({'spec': {'selectors': [{'cel': {'expression': text}}]}} for text in ('false', '1 == 0'))
    await crud(api, DEVICECLASSES, initial, update)


@conformance('CRUD Tests resource.k8s.io/v1 ResourceClaim')
async def test_a_resource_claim_supports_every_verb_and_every_kind_of_patch(api):
    status = {'status': {'allocation': {}}}
    label = [{'op': 'add', 'path': '/metadata/labels/test.dra.example.com', 'value': 'test'}]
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
    pool = {'name': 'cluster', 'generation': 1, 'resourceSliceCount': 1}
    initial = {'spec': {'driver': 'dra.example.com', 'pool': pool, 'nodeName': 'no-such-node'}}
    await crud(api, RESOURCESLICES, initial, {'spec': {'devices': [{'name': 'device-0'}]}})


@conformance('CRUD Tests resource.k8s.io/v1 DeviceTaintRule')
async def test_a_device_taint_rule_supports_every_verb(api):
    initial = {'spec': {'taint': {'key': 'testing', 'effect': 'NoSchedule'}}}
    condition = {'type': 'Testing', 'status': 'True', 'reason': 'Test', 'lastTransitionTime': '2026-01-01T00:00:00Z'}
    status = {'status': {'conditions': [condition]}}
    update = {'spec': {'taint': {'effect': 'NoExecute'}}}
    await crud(api, DEVICETAINTRULES, initial, update, status=status, status_patches={MERGING[0]: status})
