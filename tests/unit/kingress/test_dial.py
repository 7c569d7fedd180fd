"""The way that a connection to a backend takes. No test opens one."""

import socket
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kingress import dial
from knode.node.errors import NetworkError
from knode.node.linux import loopback

pytestmark = pytest.mark.needs('linux')
PRIVATE = ('10.244.0.0/16', '10.96.0.0/16')
BLOCK = loopback.block_mark(3)


@pytest.fixture
def machine(monkeypatch):
    """Answers a connection with its way and its address. The way `checked` avoids other programs of the machine."""

    async def from_host(sock, *server):
        return ('checked' if server in checked else 'direct'), *server

    async def into_namespace(host, port, **_):
        if made.failure:
            raise made.failure
        return 'namespace', host, port

    made = SimpleNamespace(marks=set(), namespaces=set(), failure=None)
    checked = []
    networks = SimpleNamespace(has=lambda host: host in made.namespaces, connect=into_namespace)
    monkeypatch.setattr(dial, 'PodNetworks', lambda *_: networks)
    monkeypatch.setattr(dial, 'socket_for_backend', lambda *_: None)
    monkeypatch.setattr(dial, 'connect_or_close', from_host)
    monkeypatch.setattr(dial, 'for_pods', lambda kind, server: checked.append(server) or server)
    monkeypatch.setattr(dial.userns, 'best_user_id_mode', lambda: None)
    monkeypatch.setattr(loopback, 'is_marked', lambda name: name in made.marks)
    monkeypatch.setattr(loopback, 'bind_error', lambda *_, **__: 0)
    return made


def dialer(private):
    return dial.Dialer(Env.real(), ['https://127.0.0.1:1'], private, '127.195.0.0/16')


@pytest.mark.parametrize(
    ('private', 'host', 'marks', 'namespaces', 'way', 'address'),
    [
        pytest.param((), '127.67.0.5', [], [], 'direct', '127.67.0.5', id='a pod on the host'),
        pytest.param((), '127.99.0.5', [], [], 'checked', '127.99.0.5', id='no pod'),
        pytest.param(PRIVATE, '127.67.0.5', [BLOCK], [], 'checked', '127.67.0.5', id='no pod of a private cluster'),
        pytest.param(PRIVATE, '10.244.0.5', ['127.67.0.5'], [], 'direct', '127.67.0.5', id='a traced pod'),
        pytest.param(PRIVATE, '10.96.0.5', [BLOCK], [], 'checked', '127.99.0.5', id='behind a traced node'),
        pytest.param(PRIVATE, '10.244.0.5', [], [], 'namespace', '10.244.0.5', id='nothing is traced'),
        pytest.param(PRIVATE, '10.244.0.5', [BLOCK], ['10.244.0.5'], 'namespace', '10.244.0.5', id='own namespace'),
        pytest.param((*PRIVATE, 'fd00::/64'), 'fd00::5', [BLOCK], [], 'namespace', 'fd00::5', id='IPv6'),
    ],
)
async def test_a_backend_is_dialled_in_the_network_that_has_it(
    machine, *, private, host, marks, namespaces, way, address
):
    machine.marks = marks
    machine.namespaces = namespaces
    assert await dialer(private).dial(host, 8080) == (way, address, 8080)


async def test_a_failure_of_the_pods_network_is_one_of_the_connection(machine):
    machine.failure = NetworkError('no such pod')
    with pytest.raises(ConnectionError, match='no such pod'):
        await dialer(PRIVATE).dial('10.244.0.5', 8080)


async def test_a_datagram_that_a_traced_pods_policy_denies_is_not_sent(machine, monkeypatch):
    machine.marks = ['127.67.0.5']
    monkeypatch.setattr(dial.TracedPolicies, 'let_in', lambda *_: False)
    with pytest.raises(TimeoutError, match='NetworkPolicy'):
        await dialer(PRIVATE).dial('10.244.0.5', 53, socket.SOCK_DGRAM)


async def test_a_low_port_that_the_host_refuses_is_dialled_in_the_pods_network(machine, monkeypatch):
    async def refuse(*_, **__):
        raise ConnectionRefusedError

    to_pods = dialer(())
    to_pods._lowest_port = 1024
    assert await to_pods.dial('127.67.0.5', 80) == ('direct', '127.67.0.5', 80)
    monkeypatch.setattr(dial, 'connect_or_close', refuse)
    assert await to_pods.dial('127.67.0.5', 80) == ('namespace', '127.67.0.5', 80)
