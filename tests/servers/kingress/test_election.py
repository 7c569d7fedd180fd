"""Of the ingress proxies of a cluster, only the holder of the Lease writes, also where renewals take seconds."""

import asyncio

import pytest

from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.ingress import INGRESSES
from kcore.meta.gvk import SERVICES
from kingress.controller import Controller
from tests.support.kingress.lab import to
from tests.support.plane import run_virtually

WRITES_END_S = 10
SUCCESSOR_WAITS_S = 15
NETWORK_S = 0.01


class Proxy:
    """A proxy on a machine of its own. Its Service gets no address here, so it listens nowhere."""

    def __init__(self, plane, name):
        self.plane = plane
        self.name = name
        self.writes = []
        """When each of its attempts to create its Service has arrived."""
        self.renewals = []
        """When each of its writes of the Lease has arrived."""
        self.at('services', then=lambda: self.writes.append(plane.now_s()))
        self.at('leases', then=lambda: self.renewals.append(plane.now_s()))
        self.host = plane.host(f'10.0.2.{ord(name)}')
        controller = Controller(
            plane.client(f'proxy-{name}', self.host.name), name, dial=None, gaps=GapRecorder(plane.env, None)
        )
        self.process = plane.start_on(self.host.name, controller.run(lambda: None))

    def at(self, resource, **fault):
        writes = {'verb': ('create', 'update'), 'resource': resource, 'user_agent': f'proxy-{self.name}'}
        return self.plane.cluster.faults.add(**writes, **fault)


def freeze(leader):
    leader.host.pause()
    asyncio.get_running_loop().call_later(12, leader.host.resume)
    leader.at('leases', status=500)


TROUBLES = {'renewals hang': lambda leader: leader.at('leases', delay=3600), 'it freezes': freeze}


@pytest.mark.parametrize('trouble', TROUBLES.values(), ids=TROUBLES.keys())
def test_a_leader_writes_for_10_s_after_its_last_renewal_and_its_successor_takes_over_its_work(trouble):
    async def scenario(plane):
        spec = {'defaultBackend': to('web')}
        await plane.admin.create(INGRESSES, {'metadata': {'name': 'web', 'namespace': 'default'}, 'spec': spec})
        leader = Proxy(plane, 'a')
        leader.at('services', status=429)  # so that it always has a write to repeat
        leader.at('leases', delay=3, applied=True)
        await plane.until(lambda: leader.writes, within_s=60)
        successor = Proxy(plane, 'b')
        await plane.until(lambda: len(leader.renewals) == 3)
        renewed = leader.renewals[-1]
        trouble(leader)
        await plane.until(lambda: successor.writes, within_s=60)
        await asyncio.sleep(10)
        assert leader.writes[-1] - renewed <= WRITES_END_S + NETWORK_S
        assert successor.writes[0] - renewed >= SUCCESSOR_WAITS_S
        assert await plane.admin.get(SERVICES, 'kubeling-ingress', 'kube-system')

    run_virtually(scenario, addons=True)
