"""The controllers after a step of the wall clock."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from kcontrol.config import ControlConfig
from kcontrol.controllers import CONTROLLERS
from kcontrol.kinds import CRONJOBS, JOBS
from kcontrol.manager import MANAGER_LEASE, Manager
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
