"""The work on a write follows its size, for each list, map and set of the schemas, valid or not."""

import pytest

from tests.support.cost import counted_work
from tests.support.kapi.growth import grown
from tests.support.kapi.kinds.valid import STORED

SAMPLE = ('pods', 'services', 'clusterroles', 'networkpolicies', 'endpointslices', 'customresourcedefinitions')
FEW = 10


@pytest.mark.parametrize('plural', SAMPLE)
async def test_ten_times_the_items_take_at_most_ten_times_the_work(api, plural):
    path = STORED[plural].resource.path('default')

    async def work(obj):
        with counted_work() as count:
            reply = await api.post(path, obj, params={'dryRun': 'All'})
        assert reply.status < 500, reply.text
        return count[0]

    growth = {}
    for name, make in grown(plural, set()):
        few = await work(make(FEW))
        many = await work(make(10 * FEW))
        if many > 10 * few:  # the count has the periodic work of each server in the process too
            many = await work(make(10 * FEW))
        growth[name] = many / few
    assert growth
    assert {name: factor for name, factor in growth.items() if factor > 10} == {}
