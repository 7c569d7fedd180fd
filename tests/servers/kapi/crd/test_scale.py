"""The scale subresource of a custom resource, where its replicas are missing or no integer."""

import pytest

from tests.support.kapi.crd.fixtures import definition
from tests.support.kapi.crd.schemas import INT, fields

SCALE = {'scale': {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas'}}


@pytest.fixture
async def scaled(custom):
    spec = fields(replicas=INT | {'nullable': True}) | {'nullable': True}
    await custom.declare(definition(spec, subresources=SCALE))
    return custom


async def test_the_scale_of_an_object_without_replicas_can_be_set_but_not_read(scaled):
    await scaled.create({})
    path = f'{scaled.path}/x/scale'
    missing = await scaled.api.get(path)
    assert missing.status == 500
    assert 'the spec replicas field ".spec.replicas" does not exist' in missing.json['message']
    assert (await scaled.api.patch(path, {'spec': {}})).status == 400
    assert (await scaled.api.patch(path, {'spec': {'replicas': 0}})).status == 200
    assert (await scaled.api.get(path)).json['spec'] == {}


@pytest.mark.parametrize(('replicas', 'given'), [(2.0, 'float64'), (None, '<nil>')])
async def test_replicas_must_be_written_as_an_integer(scaled, replicas, given):
    refused = await scaled.create({'replicas': replicas})
    assert refused.status == 422
    assert f'is of the type {given}, expected int64' in refused.json['message']


async def test_a_null_above_the_replicas_is_named(scaled):
    await scaled.api.post(scaled.path, scaled.obj() | {'spec': None})
    refused = await scaled.api.patch(f'{scaled.path}/x/scale', {'spec': {'replicas': 1}})
    assert '.spec is not a map' in refused.json['message']
