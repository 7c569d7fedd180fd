"""Edge cases of writes to custom resources: their status, their scale, and nulls."""

import pytest

from tests.support.kapi.crd.schemas import STR, fields
from tests.support.kapi.crd.things import INNER


@pytest.mark.parametrize(('release', 'owned'), [('1.35', [{'f:labels': {'.': {}, 'f:a': {}}}]), ('1.36', [])])
async def test_a_status_write_owned_the_labels_that_it_sent_although_they_are_ignored(serve, crd_tools, release, owned):
    async with serve(kubernetes_version=release) as world, crd_tools.acting(world.server):
        custom = crd_tools.Custom(await world.user('admin', 'system:masters'))
        await custom.declare(crd_tools.definition(subresources={'status': {}}))
        await custom.create({})
        change = {'metadata': {'labels': {'a': 'b'}}, 'spec': {'a': 1}}
        metadata = (await custom.api.patch(f'{custom.path}/x/status', change)).json['metadata']
    assert 'labels' not in metadata
    owners = [e['fieldsV1'] for e in metadata['managedFields'] if e.get('subresource')]
    assert owners == [{'f:metadata': fields} for fields in owned]


async def test_a_null_in_a_declared_field_of_an_embedded_object_counts_as_absent(custom, crd_tools):
    inner = INNER | fields(kind=STR, metadata={'type': 'object'})
    await custom.declare(crd_tools.definition(fields(inner=inner)))
    refused = await custom.create({'inner': {'apiVersion': 'v1', 'kind': None}})
    assert 'spec.inner.kind: Required value' in refused.text
    created = await custom.create({'inner': {'apiVersion': 'v1', 'kind': 'A', 'metadata': None}})
    assert created.json['spec']['inner'] == {'apiVersion': 'v1', 'kind': 'A'}


async def test_a_patch_of_a_scale_ignores_the_uid_and_a_dry_run_shows_the_version_sent(custom, crd_tools):
    scale = {'specReplicasPath': '.spec.n', 'statusReplicasPath': '.status.n'}
    await custom.declare(crd_tools.definition(subresources={'scale': scale}))
    await custom.create({'n': 1})
    assert (await custom.api.patch(f'{custom.path}/x/scale', {'metadata': {'uid': 'other'}})).status == 200
    tried = await custom.api.post(
        f'{custom.path}?dryRun=All', custom.obj(metadata={'name': 'y', 'resourceVersion': '1'})
    )
    assert tried.json['metadata']['resourceVersion'] == '1'


async def test_an_applied_null_status_is_no_change_of_an_object_without_one(custom, crd_tools):
    root = {'type': 'object', 'properties': {'status': {'type': 'object'}}}
    await custom.declare(crd_tools.definition(root=root, subresources={'status': {}}))
    await custom.create()
    applied = await custom.api.patch(f'{custom.path}/x/status?fieldManager=a', custom.obj(status=None), 'apply-patch')
    assert applied.status == 200, applied.json
    assert 'status' not in applied.json
