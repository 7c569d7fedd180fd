"""A schema that was accepted can be used: no write crashes. `SCHEMA_SEEDS=200` draws more schemas."""

import os
from random import Random

import pytest

from tests.support.kapi.crd import odd
from tests.support.kapi.crd.fixtures import CRDS, definition
from tests.support.kapi.crd.schemas import INT, STR, fields

SEEDS = int(os.environ.get('SCHEMA_SEEDS', '2'))
FIELDS = 40
"""The schemas that one seed draws. Those that are accepted become the fields of one definition."""


async def accepted(api, schema) -> bool:
    tried = await api.post(f'{CRDS}?dryRun=All', definition(fields(one=schema)))
    assert tried.status in {201, 422}, (schema, tried.text)
    return tried.status == 201


@pytest.mark.parametrize('seed', range(SEEDS))
async def test_no_write_to_a_generated_schema_crashes(custom, seed):
    rng = Random(seed)
    drawn = {f'f{i}': odd.schema(rng) for i in range(FIELDS)}
    schemas = {name: schema for name, schema in drawn.items() if await accepted(custom.api, schema)}
    assert len(schemas) > FIELDS // 4
    await custom.declare(definition(fields(**schemas)))
    for name, schema in schemas.items():
        values = [odd.value(rng, schema) for _ in range(4)]
        first, second, third, fourth = (custom.obj(name, {name: value}) for value in values)
        path = f'{custom.path}/{name}'
        for response in (
            await custom.api.post(custom.path, first),
            await custom.api.patch(f'{path}?fieldManager=a&force=true', second, 'apply-patch'),
            await custom.api.patch(path, third),
            await custom.api.patch(f'{path}?fieldManager=b&force=true', fourth, 'apply-patch'),
            await custom.api.patch(path, {'metadata': {'labels': {'a': 'b'}}}),
        ):
            # Upstream also responds with 500 to an apply whose types do not fit the schema.
            assert response.status < 500 or 'failed to create typed' in response.text, (schema, values, response.text)
    assert (await custom.api.get(custom.path)).json['items']


@pytest.mark.parametrize(
    ('schema', 'good', 'bad'),
    [(STR | {'enum': ['x', 'y', 'x']}, 'x', 'z'), (INT | {'exclusiveMinimum': True, 'maximum': 1}, 0, 2)],
)
async def test_a_schema_that_json_schema_forbids_still_judges_values(custom, schema, good, bad):
    await custom.declare(definition(fields(a=schema)))
    assert [(await custom.create({'a': value})).status for value in (bad, good)] == [422, 201]
