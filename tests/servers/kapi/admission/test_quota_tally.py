"""Quota admission follows the changes of a namespace, and does not recount its objects for each write."""

import random

from kapi.admission.quota.tally import Tallies
from kcore.meta import quota as arithmetic
from kcore.meta.gvk import PODS

PATH = PODS.path('default')


def pod(name, cpu='1'):
    container = {'name': 'c', 'image': 'busybox', 'resources': {'requests': {'cpu': cpu}}}
    return {'metadata': {'name': name}, 'spec': {'containers': [container]}}


async def test_a_create_counts_only_the_pods_that_have_changed(api, monkeypatch):
    quota = {'metadata': {'name': 'q'}, 'spec': {'hard': {'cpu': '21'}}}
    assert (await api.post('/api/v1/namespaces/default/resourcequotas', quota)).status == 201
    for number in range(20):
        assert (await api.post(PATH, pod(f'p{number}'))).status == 201
    counted = set()
    usage = arithmetic._pod
    monkeypatch.setattr(arithmetic, '_pod', lambda obj: counted.add(obj['metadata']['name']) or usage(obj))
    assert [(await api.post(PATH, pod(name))).status for name in ('last', 'over')] == [201, 403]
    assert counted == {'p19', 'last', 'over'}


async def test_a_tally_equals_a_recount_after_any_changes(world, api, monkeypatch):
    monkeypatch.setattr('kapi.storage.history.HISTORY_EVENTS_MAX', 4)
    rng = random.Random(1)
    cache = world.server.cache
    tallies = Tallies(cache)
    quotas = [{'metadata': {'namespace': 'default'}, 'spec': {'scopes': s}} for s in ([], ['NotTerminating'])]
    sums = set()
    for _ in range(200):
        name = rng.choice('abcde')
        match rng.randrange(6):
            case 0:
                await api.delete(f'{PATH}/{name}')
            case 1:
                await api.patch(f'{PATH}/{name}', {'spec': {'activeDeadlineSeconds': 9}})
            case 2:
                await api.patch(f'{PATH}/{name}/status', {'status': {'phase': 'Failed'}})
            case _:
                await api.post(PATH, pod(name, rng.choice(['1m', '2', '9e18'])))
        if rng.random() < 0.3:
            await cache.fresh()
            quota = rng.choice(quotas)
            assert tallies.used(quota, PODS) == Tallies(cache).used(quota, PODS)
            sums.add(tallies.used(quota, PODS).get('cpu'))
    assert len(sums) > 3
    assert tallies.used(quotas[0], PODS)
    cache.resource('/registry/pods/').replace({})  # as after the restore of an older backup
    assert not tallies.used(quotas[0], PODS)
