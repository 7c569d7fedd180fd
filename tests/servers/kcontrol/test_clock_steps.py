"""The controllers after a step of the wall clock."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from kcontrol.config import ControlConfig
from kcontrol.controllers import CONTROLLERS
from kcontrol.controllers.job.backoff import BASE_S
from kcontrol.kinds import CRONJOBS, JOBS
from kcontrol.manager import MANAGER_LEASE, Manager
from kcore.meta.gvk import PODS
from tests.support.plane import Plane, run_virtually

POD = {'spec': {'restartPolicy': 'Never', 'containers': [{'name': 'c', 'image': 'x'}]}}
DAILY = {
    'metadata': {'name': 'daily', 'namespace': 'default'},
    'spec': {'schedule': '0 22 * * *', 'jobTemplate': {'spec': {'template': POD}}},
}


class OwnClock:
    def __init__(self, clock):
        self.ahead = timedelta()
        self.monotonic = clock.monotonic
        self.wall = lambda: clock.wall() + self.ahead


@pytest.mark.parametrize(('managers', 'jobs'), [(1, 1), (2, 0)], ids=['a laptop has slept', 'one clock is wrong'])
def test_after_a_step_the_next_leader_judges_by_its_own_clock(tmp_path, managers, jobs):
    async def scenario(plane: Plane) -> None:
        await plane.admin.create(CRONJOBS, DAILY)
        clocks = [OwnClock(plane.env.clock) for _ in range(managers)]
        for n, clock in enumerate(clocks):
            manager = Manager(ControlConfig(kubeconfig=tmp_path, identity=f'm{n}'), replace(plane.env, clock=clock))
            plane.start(
                manager.lead_controllers(plane.client(f'm{n}'), [c for c in CONTROLLERS if c.name == 'cronjob'])
            )
            await asyncio.sleep(5.5)
        clocks[0].ahead = timedelta(days=1)
        if managers > 1:  # the old leader gets work before it has noticed the step
            await plane.admin.patch(CRONJOBS, 'daily', {'spec': {'failedJobsHistoryLimit': 5}}, 'default')
        await asyncio.sleep(10)
        assert len((await plane.admin.list(JOBS, 'default')).items) == jobs
        assert manager.electors[MANAGER_LEASE].leading

    run_virtually(scenario)


def test_a_job_replaces_a_deleted_pod_although_the_api_servers_clock_is_ahead(tmp_path):
    async def scenario(plane: Plane) -> None:
        clock = OwnClock(plane.env.clock)
        clock.ahead = timedelta(days=-1)
        manager = Manager(ControlConfig(kubeconfig=tmp_path, identity='m'), replace(plane.env, clock=clock))
        plane.start(manager.lead_controllers(plane.client('m'), [c for c in CONTROLLERS if c.name == 'job']))
        await plane.admin.create(JOBS, {'metadata': {'name': 'j', 'namespace': 'default'}, 'spec': {'template': POD}})
        await asyncio.sleep(10)
        [first] = (await plane.admin.list(PODS, 'default')).items
        await plane.admin.delete(PODS, first['metadata']['name'], 'default')
        await asyncio.sleep(BASE_S - 1)
        assert not (await plane.admin.list(PODS, 'default')).items
        await asyncio.sleep(2)
        assert len((await plane.admin.list(PODS, 'default')).items) == 1

    run_virtually(scenario)
