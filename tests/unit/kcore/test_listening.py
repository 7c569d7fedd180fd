"""Real listeners: the addresses of a name, failures of `accept`, and a shortage of descriptors."""

import asyncio
import errno
import os
import socket
from contextlib import ExitStack, closing

import pytest

from kcore.env import accepting, acceptor
from kcore.env.accepting import RealServer
from kcore.env.net import RealNetwork
from tests.lab.waiting import until

V4, V6 = '127.0.0.1', '::1'


class Greeter(asyncio.Protocol):
    def connection_made(self, transport):
        transport.write(b'hello')
        transport.close()


class FailingOnce(socket.socket):
    """A listening socket whose first `accept` fails."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number
        self.attempts = 0
        self.bind((V4, 0))
        self.listen()
        self.setblocking(False)

    def accept(self):
        self.attempts += 1
        if self.attempts == 1:
            raise OSError(self.number, os.strerror(self.number))
        return super().accept()


async def greeting(address) -> bytes:
    with socket.create_connection(address) as client:
        client.setblocking(False)
        return await asyncio.get_running_loop().sock_recv(client, 100)


async def bound_hosts(host: str) -> list[str]:
    with ExitStack() as stack:
        return [stack.enter_context(closing(each)).address[0] for each in await RealNetwork().bind(host, 0)]


@pytest.fixture
def resolve(monkeypatch):
    """Gives any host these addresses, on a machine on which binding one of IPv6 fails with this error."""
    create_server = socket.create_server

    def resolve(hosts: list[str], number: int) -> None:
        def create(address, **options):
            if address[0] == V6:
                raise OSError(number, os.strerror(number))
            return create_server(address, **options)

        families = {V4: socket.AF_INET, V6: socket.AF_INET6}
        found = [(families[host], socket.SOCK_STREAM, 6, '', (host, 0)) for host in hosts]
        monkeypatch.setattr(socket, 'getaddrinfo', lambda *_, **__: found)
        monkeypatch.setattr(socket, 'create_server', create)

    return resolve


@pytest.mark.both_loops
async def test_a_name_is_bound_once_at_each_of_its_addresses():
    hosts = await bound_hosts('localhost')
    assert V4 in hosts
    assert len(hosts) == len(set(hosts))


@pytest.mark.parametrize('number', [errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL])
@pytest.mark.parametrize('hosts', [[V6, V4], [V4, V6]])
async def test_an_address_that_the_machine_lacks_is_left_out(resolve, hosts, number):
    resolve(hosts, number)
    assert await bound_hosts('localhost') == [V4]


@pytest.mark.parametrize(('hosts', 'number'), [([V6], errno.EAFNOSUPPORT), ([V4, V6], errno.EADDRINUSE)])
async def test_a_name_is_not_bound_without_any_address_or_if_one_is_taken(resolve, hosts, number):
    resolve(hosts, number)
    with pytest.raises(OSError, match=os.strerror(number)):
        await bound_hosts('localhost')


@pytest.mark.parametrize('number', [errno.ECONNABORTED, errno.EPROTO, errno.ECONNRESET, errno.EAGAIN])
async def test_a_client_that_has_left_does_not_delay_the_next(number, monkeypatch):
    monkeypatch.setattr(accepting, 'RETRY_S', 3_600)
    with closing(RealServer([FailingOnce(number)], Greeter, None)) as server:
        assert await greeting(server.address) == b'hello'


async def test_a_server_without_descriptors_does_not_spin(monkeypatch):
    monkeypatch.setattr(accepting, 'RETRY_S', 3_600)
    listening = FailingOnce(errno.EMFILE)
    with closing(RealServer([listening], Greeter, None)) as server, socket.create_connection(server.address):
        await until(lambda: listening.attempts, every_s=0)
        for _ in range(20):
            await asyncio.sleep(0)
        assert listening.attempts == 1


async def test_a_client_that_waited_for_a_descriptor_is_served_after_the_pause(monkeypatch):
    monkeypatch.setattr(accepting, 'RETRY_S', 0)
    with closing(RealServer([FailingOnce(errno.EMFILE)], Greeter, None)) as server:
        assert await greeting(server.address) == b'hello'


async def test_a_server_closes_a_connection_for_which_it_has_no_room_and_serves_the_next(monkeypatch):
    has_room = iter([False, True])
    monkeypatch.setattr(accepting, 'may_accept', lambda _: next(has_room))
    with closing(await RealNetwork().listen(Greeter, V4, 0)) as server:
        assert await greeting(server.address) == b''
        assert await greeting(server.address) == b'hello'


async def test_an_acceptor_closes_a_connection_for_which_it_has_no_room_and_hands_out_the_next(monkeypatch):
    has_room = iter([False, True])
    monkeypatch.setattr(acceptor, 'may_accept', lambda _: next(has_room))
    [listener] = await RealNetwork().bind(V4, 0)
    with closing(listener):
        accepted = asyncio.create_task(listener.accept())
        refused = asyncio.create_task(greeting(listener.address))
        await asyncio.wait([accepted, refused], return_when=asyncio.FIRST_COMPLETED)
        assert not accepted.done()
        assert await refused == b''
        with socket.create_connection(listener.address) as client, closing(await accepted):
            client.setblocking(False)
            with pytest.raises(BlockingIOError):
                client.recv(1)
