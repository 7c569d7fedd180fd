"""Port forwarding to a pod on the machine's network, whose server listens only on the pod's address."""

import os
import socket
from dataclasses import replace

import pytest

from kcore.contracts.programs import STAND_IN
from knode.runtime import reach
from knode.runtime.driver import ContainerRecord
from knode.runtime.facts import AttemptFacts
from knode.server.streams.podports import PodPorts

NODE = f'127.{40 + os.getpid() % 20}.{os.getpid() // 20 % 250}.203'
IMAGE = AttemptFacts(own_root=True, image_id='sha256:app')


@pytest.fixture
def forward(make_pod, make_state):
    async def forward(facts, **spec):
        record = ContainerRecord('id', 'c', 0, started_ns=1, facts=facts)
        state = make_state(make_pod(**spec), record, connect=lambda _, port, client: reach.connect(NODE, port, client))
        state.checkpoint = replace(state.checkpoint, address=NODE)
        with socket.create_server((NODE, 0)) as server:
            (await PodPorts(state).connect(server.getsockname()[1])).close()
            server.setblocking(False)
            server.accept()[0].close()
            return True

    return forward


@pytest.mark.parametrize(
    ('facts', 'host_network'),
    [(AttemptFacts(), True), (replace(IMAGE, image_id=f'{STAND_IN}nginx'), True), (IMAGE, False)],
    ids=['host program', 'stand-in', 'image that shares the network unasked'],
)
async def test_a_server_that_has_to_bind_the_pods_address_is_reached(forward, facts, host_network):
    assert await forward(facts, hostNetwork=host_network)


async def test_the_server_of_an_image_with_host_network_is_looked_for_at_localhost(forward):
    with pytest.raises(OSError, match=r'dial tcp 127\.0\.0\.1:\d+: connect: connection refused'):
        await forward(IMAGE, hostNetwork=True)
