"""Which listeners of a traced pod a forwarded port reaches."""

import contextlib
import socket

import pytest

from knode.network.traced import TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.linux import loopback
from tests.support.ports import free_port

pytestmark = pytest.mark.needs('linux')

POD = '127.95.253.7'
LOCALHOST = loopback.localhosts(POD)['127.0.0.1']


@pytest.mark.parametrize(
    ('listeners', 'is_exact', 'reached'),
    [
        pytest.param([LOCALHOST], False, LOCALHOST, id='localhost'),
        pytest.param([POD], False, POD, id='all addresses'),
        pytest.param([POD], True, None, id='the address of the pod'),
        pytest.param([POD, LOCALHOST], True, LOCALHOST, id='both'),
        pytest.param([], False, None, id='none'),
    ],
)
async def test_a_forwarded_port_reaches_what_the_pod_would_at_its_localhost(tmp_path, listeners, is_exact, reached):
    network = TracedNetwork(NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path), AddressPool())
    port = free_port()
    ends = None
    with contextlib.ExitStack() as stack:
        stack.callback(network.marks.clear)
        for address in listeners:
            stack.enter_context(socket.create_server((address, port)))
        if is_exact:
            network.marks.add(loopback.exact_mark((POD, port)))
        with contextlib.suppress(ConnectionRefusedError), await network.connect_inside(POD, port) as sock:
            ends = sock.getsockname()[0], sock.getpeername()
    assert ends == (reached and (LOCALHOST, (reached, port)))
