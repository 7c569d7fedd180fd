"""A manager that renews its Lease while one of its reconciles hangs."""

import asyncio

from kcontrol.config import ControlConfig
from kcontrol.controller import Controller
from kcontrol.manager import Manager
from kcontrol.runner import IN_WORK_MAX_S
from kcore.meta.gvk import NAMESPACES
from tests.support.plane import Plane, run_virtually


def test_another_manager_takes_over(tmp_path):
    async def scenario(plane: Plane) -> None:
        reconciling = asyncio.Queue()

        def start(name):
            async def hang(*_):
                reconciling.put_nowait(name)
                await asyncio.Event().wait()

            manager = Manager(ControlConfig(kubeconfig=tmp_path, identity=name), plane.env)
            plane.start(manager.lead_controllers(plane.client(name), [Controller('hanging', NAMESPACES, hang)]))

        start('first')
        assert await reconciling.get() == 'first'
        start('second')
        assert await asyncio.wait_for(reconciling.get(), IN_WORK_MAX_S + 15) == 'second'

    run_virtually(scenario)
