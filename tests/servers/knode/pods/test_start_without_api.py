"""A container whose start needs an answer of the API is tried again soon, and less often the longer none comes."""

import pytest

from knode.pods.confinement import Confinement
from knode.pods.start import RETRY_S
from tests.support.testing import objects

WAITING = '{.status.containerStatuses[0].state.waiting.reason}=CreateContainerConfigError'


@pytest.fixture(autouse=True)
def simulated_pods_need_their_security_level(monkeypatch):
    initialise = Confinement.__init__

    def without_exemption(self, host, state):
        initialise(self, host, state)
        self._exempt = False

    monkeypatch.setattr(Confinement, '__init__', without_exemption)
    monkeypatch.setattr(Confinement, '_programs_refused', False)


@pytest.fixture(params=['namespaces', 'configmaps'])
async def outage(request, cluster):
    """The fault that keeps the node from reading what the container of `pod/p` waits for."""
    fault = cluster.faults.add(verb='get', resource=request.param, user='system:node:*', status=500)
    container = {'name': 'c', 'image': 'host:/bin/sh', 'envFrom': [{'configMapRef': {'name': 'settings'}}]}
    spec = {'containers': [container], 'automountServiceAccountToken': False}
    await cluster.apply(objects.obj('ConfigMap', 'settings'), objects.pod('p', spec))
    await cluster.eventually('pod/p', WAITING)
    return fault


async def test_a_container_starts_soon_after_a_short_outage(cluster, outage):
    outage.remove()
    await cluster.eventually('pod/p', 'Running', within='1s')


async def test_a_long_outage_is_polled_at_the_usual_pace(cluster, outage):
    await cluster.clock.advance('1m')
    before = outage.injected
    await cluster.clock.advance(10 * RETRY_S)
    assert outage.injected - before in {9, 10}
    outage.remove()
    await cluster.eventually('pod/p', 'Running', within=RETRY_S + 1)
