"""How many pods a PodDisruptionBudget expects, by the owners of its pods."""

import asyncio

from kcontrol.kinds import PODDISRUPTIONBUDGETS, STATEFULSETS
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, PODS, REPLICASETS
from kcore.meta.objects import get_condition, owner_ref
from tests.support.testing.objects import deployment, pod_spec


async def test_a_budget_counts_the_scale_of_each_top_owner_and_allows_nothing_if_one_is_unknown(admin, controllers):
    async def create(resource, name, owner=None, **fields):
        metadata = {'name': name, 'namespace': 'default', 'labels': {'case': name.partition('.')[0]}}
        made = await admin.create(resource, {'metadata': metadata | {'ownerReferences': owner and [owner]}, **fields})
        return owner_ref(made, resource)

    top = await create(DEPLOYMENTS, 'top', spec=deployment(7)['spec'])
    old, new = [await create(REPLICASETS, name, top, spec=deployment(2)['spec']) for name in ('old', 'new')]
    orphan = await create(REPLICASETS, 'orphan', top | {'uid': 'earlier'}, spec=deployment(3)['spec'])
    stateful = await create(STATEFULSETS, 'stateful', spec=deployment(5)['spec'])
    unscaled = await create(CONFIGMAPS, 'unscaled')
    no_controller = 'found no controllers for pod'
    cases = {
        'rollout': ([old, new, new], 7),
        'orphaned': ([orphan], 3),
        'two': ([stateful, new, None], 12),
        'gone': ([stateful, new | {'name': 'gone'}], no_controller),
        'namesake': ([new | {'uid': 'earlier'}], no_controller),
        'unknown': ([new | {'apiVersion': 'example.com/v1'}], no_controller),
        'foreign': ([unscaled | {'name': 'gone'}], no_controller),
        'replaced': ([unscaled | {'uid': 'earlier'}], no_controller),
        'unscaled': ([unscaled], 'does not implement the scale subresource'),
    }
    for name, (owners, _) in cases.items():
        for number, owner in enumerate(owners):
            await create(PODS, f'{name}.{number}', owner, spec=pod_spec())
        await create(
            PODDISRUPTIONBUDGETS, name, spec={'maxUnavailable': 1, 'selector': {'matchLabels': {'case': name}}}
        )
    await controllers('disruption')
    await asyncio.sleep(1)

    for name, (_, expected) in cases.items():
        budget = await admin.get(PODDISRUPTIONBUDGETS, name, 'default')
        condition = get_condition(budget, 'DisruptionAllowed')
        if isinstance(expected, int):
            assert (budget['status']['expectedPods'], condition['reason']) == (expected, 'InsufficientPods'), name
        else:
            assert (budget['status']['disruptionsAllowed'], condition['reason']) == (0, 'SyncFailed'), name
            assert expected in condition['message'], name

    await admin.patch(DEPLOYMENTS, 'top', {'spec': {'replicas': 9}}, 'default')
    await asyncio.sleep(1)
    assert (await admin.get(PODDISRUPTIONBUDGETS, 'rollout', 'default'))['status']['expectedPods'] == 9
