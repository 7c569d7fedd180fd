"""Port forwarding to a pod on the machine's network, whose server listens only on the pod's address."""

import contextlib
import errno
import os
import socket
from dataclasses import replace

import pytest

from kcore.contracts.programs import HELLO, STAND_IN
from knode.runtime import reach
from knode.runtime.driver import ContainerRecord
from knode.runtime.facts import AttemptFacts
from knode.server.streams import podports
from knode.server.streams.podports import PodPorts
from tests.support.ports import free_port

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


@pytest.fixture
def reached(make_pod, make_state):
    async def reached(facts, listeners, *, own_network=False, address=NODE):
        """The address at which a forwarded port has connected, or the one that its error names."""
        port = free_port()
        dialled = []

        def connect(handle, port, client):
            dialled.append(client or NODE)
            return reach.connect(dialled[-1], port, client)

        record = ContainerRecord('id', 'c', 0, started_ns=1, facts=facts)
        state = make_state(make_pod(hostNetwork=not own_network), record, connect=connect)
        handle = replace(state.handle, own_network=own_network)
        state.checkpoint = replace(state.checkpoint, address=address, handle=handle)
        with contextlib.ExitStack() as stack:
            for host in listeners:
                stack.enter_context(socket.create_server((host, port)))
            try:
                (await PodPorts(state).connect(port)).close()
            except OSError as e:
                return f'refused at {str(e).partition("dial tcp ")[2].partition(f":{port}")[0]}'
        return dialled[-1]

    return reached


LOCALHOST = '127.0.0.1'
PROGRAM = AttemptFacts()


@pytest.mark.parametrize(
    ('facts', 'own_network', 'listeners', 'outcome'),
    [
        (IMAGE, True, [LOCALHOST, NODE], LOCALHOST),
        (IMAGE, True, [NODE], f'refused at {LOCALHOST}'),
        (PROGRAM, True, [LOCALHOST, NODE], LOCALHOST),
        (PROGRAM, True, [NODE], NODE),
        (replace(IMAGE, image=HELLO), True, [NODE], NODE),
        (PROGRAM, True, [], f'refused at {NODE}'),
        (PROGRAM, False, [LOCALHOST], f'refused at {NODE}'),
        (IMAGE, False, [LOCALHOST, NODE], NODE),
    ],
    ids=lambda value: value.replace(NODE, 'node') if isinstance(value, str) else None,  # each worker has another
)
async def test_a_forwarded_port_tries_the_pods_own_localhost_and_never_the_machines(
    reached, facts, own_network, listeners, outcome
):
    assert await reached(facts, listeners, own_network=own_network) == outcome


async def test_a_pod_with_host_network_is_dialled_unless_its_server_is_known_to_miss_localhost(reached, monkeypatch):
    def unsupported(*query):
        raise OSError(errno.EPROTONOSUPPORT, 'no sock_diag')

    assert await reached(IMAGE, [NODE], address='::1') == NODE
    monkeypatch.setattr(podports, 'has_listener', lambda *query: False)  # as for a server on all addresses
    assert await reached(IMAGE, [NODE]) == NODE
    monkeypatch.setattr(podports, 'has_listener', unsupported)
    assert await reached(IMAGE, [NODE]) == NODE


async def test_an_agent_that_is_short_of_descriptors_forwards_no_further_connection(forward, monkeypatch):
    monkeypatch.setattr('kcore.env.openfiles.may_open_for_client', lambda: False)
    with pytest.raises(OSError, match=r'^error forwarding port \d+ to pod u1, uid : the node agent is near its limit'):
        await forward(PROGRAM)
