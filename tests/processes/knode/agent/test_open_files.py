"""Servers raise a login shell's limit of open files, and a program of the machine in a pod gets the agent's."""

import resource
from pathlib import Path

from kcore.env import Env
from kcore.meta.gvk import PODS
from kubeling.cluster.supervisor.pod_ends import kill_pods
from tests.lab.waiting import until
from tests.support.knode.agent_world import World, connected, pod


async def test_a_stand_in_gets_the_raised_limit_of_the_agent(tmp_path: Path):
    world = World(tmp_path, Env.real())
    world.prefix = ['sh', '-c', 'ulimit -Sn 700 && exec "$@"', 'sh']
    try:
        await world.start_api()
        await world.start_agent()
        async with connected(world) as client:
            await client.create(PODS, pod('p', 'sh', '-c', 'ulimit -Sn', restartPolicy='Never'))

            async def ended() -> dict | None:
                statuses = (await client.get(PODS, 'p', 'default'))['status'].get('containerStatuses', [])
                return next((status['state'].get('terminated') for status in statuses), None)

            await until(ended)
            log = await (await client.request('GET', '/api/v1/namespaces/default/pods/p/log')).text()
        for name, process in world.processes.items():
            assert resource.prlimit(process.pid, resource.RLIMIT_NOFILE)[0] == int(log) > 700, name
    finally:
        await world.close()
        kill_pods(tmp_path / 'n1', world.env)
