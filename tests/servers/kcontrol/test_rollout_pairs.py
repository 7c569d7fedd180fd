"""Each strategy of a rollout, together with `minReadySeconds`, a second rollout, and a rollback in its middle."""

import asyncio

import pytest

from kcontrol.kinds import DAEMONSETS, STATEFULSETS
from kcore.meta.gvk import DEPLOYMENTS, PODS, SERVICEACCOUNTS
from kcore.meta.objects import deleting, get_condition, labels_of, name_of
from kcore.meta.times import parse_time
from tests.support.kcontrol.user import User, play
from tests.support.kcontrol.workloads import template, workload
from tests.support.plane import Agent, run_virtually

MIN_READY_S = 10
PARALLEL = {'podManagementPolicy': 'Parallel'}


def rolling(field='updateStrategy', **bounds):
    return {field: {'type': 'RollingUpdate', 'rollingUpdate': bounds}}


ROLLOUTS = [
    # Of three pods: the fewest that are available, the most that exist, and how many get the new template.
    (DEPLOYMENTS, '', rolling('strategy', maxSurge=1, maxUnavailable=0), 3, 4, 3),
    (DEPLOYMENTS, '', rolling('strategy', maxSurge=0, maxUnavailable='50%'), 2, 3, 3),
    (DEPLOYMENTS, '', {'strategy': {'type': 'Recreate'}}, 0, 3, 3),
    (DAEMONSETS, '', rolling(maxUnavailable='50%'), 1, 3, 3),
    (DAEMONSETS, '', rolling(maxSurge=1, maxUnavailable=0), 3, 4, 3),
    (STATEFULSETS, '1.36', {}, 2, 3, 3),
    (STATEFULSETS, '1.36', PARALLEL, 2, 3, 3),  # Kubernetes issue 119234
    (STATEFULSETS, '1.36', PARALLEL | rolling(partition=1) | {'ordinals': {'start': 5}}, 2, 3, 2),
    (STATEFULSETS, '1.37', rolling(maxUnavailable=2), 1, 3, 3),
    (STATEFULSETS, '1.37', PARALLEL, 2, 3, 3),
    (STATEFULSETS, '1.37', PARALLEL | rolling(partition=2, maxUnavailable=2) | {'ordinals': {'start': 5}}, 2, 3, 1),
]  # fmt: skip


@pytest.mark.parametrize(('resource', 'release', 'strategy', 'fewest', 'most', 'updated'), ROLLOUTS, ids=str)
def test_rollouts_reach_the_bounds_of_their_strategy_and_never_pass_them(
    *, resource, release, strategy, fewest, most, updated
):
    async def scenario(plane):
        user = User(plane)
        agent = Agent(plane.admin, 'n1')
        available = []
        existing = []

        def living():
            return sorted((pod for pod in agent.pods.store.list() if not deleting(pod)), key=name_of)

        def is_available(pod):
            ready = get_condition(pod, 'Ready')
            now = plane.env.clock.wall()
            return bool(ready) and (now - parse_time(ready['lastTransitionTime'])).total_seconds() >= MIN_READY_S

        def count(*_):
            available.append(sum(map(is_available, living())))
            # Two ReplicaSets create and delete their pods independently, so this count is taken when they have.
            asyncio.get_running_loop().call_later(0.5, lambda: existing.append(len(living())))

        async def roll_to(image, wait_s=60):
            template = {'spec': {'containers': [{'name': 'c', 'image': image}]}}
            await user.patch(resource, 'w', spec={'template': template})
            await asyncio.sleep(wait_s)
            return [pod['spec']['containers'][0]['image'] for pod in living()]

        await user.make(SERVICEACCOUNTS, 'default')
        plane.start(agent.run())
        await agent.join('n2', 'n3')
        await plane.controllers(resource.kind.lower(), 'replicaset')
        size = {} if resource == DAEMONSETS else {'replicas': 3}
        await user.make(resource, 'w', spec=workload('a', minReadySeconds=MIN_READY_S, **size, **strategy))
        await plane.until(lambda: sum(map(is_available, living())) == 3)
        agent.pods.on_later_change(count)
        expected = ['x'] * (3 - updated) + ['second'] * updated
        assert await roll_to('second') == expected
        assert 'third' in await roll_to('third', wait_s=5)
        assert await roll_to('second') == expected
        assert (min(available), max(existing)) == (fewest, most)

    run_virtually(scenario, kubernetes=release)


def test_recreate_waits_for_an_old_pod_until_it_has_finished_or_is_gone():
    @play('deployment', 'replicaset')
    async def _(user):
        async def pods_of(release):
            """The name of each Deployment's pod."""
            found = await user.api.list(PODS, 'default', label_selector=f'release={release}')
            return {labels_of(pod)['app']: name_of(pod) for pod in found.items}

        # Each Deployment is named after the phase that its old pod gets. No agent runs, so a deleted pod stays.
        phases = ['pending', 'running', 'unknown', 'succeeded', 'failed']
        for name in phases:
            spec = workload(name, strategy={'type': 'Recreate'}, template=template(name, nodeName='n'))
            spec['template']['metadata']['labels']['release'] = 'old'
            await user.make(DEPLOYMENTS, name, spec=spec)
            await user.patch(DEPLOYMENTS, name, spec={'template': {'metadata': {'labels': {'release': 'new'}}}})
        old = await pods_of('old')
        for name in phases:
            await user.patch(PODS, old[name], 'status', status={'phase': name.title()})
        assert await pods_of('old') == old
        assert sorted(await pods_of('new')) == ['failed', 'succeeded']
        await user.delete(PODS, old['unknown'], grace_period_s=0)
        assert sorted(await pods_of('new')) == ['failed', 'succeeded', 'unknown']
