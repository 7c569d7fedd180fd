"""How the real port of a traced pod's endpoint is found."""

import socket
from concurrent.futures import ThreadPoolExecutor

from knode.node.linux import loopback
from tests.support.ports import free_ports


def test_two_threads_that_try_one_udp_port_at_once_both_find_it_free(monkeypatch):
    [port] = free_ports(1)
    addresses = loopback.AddressMap(ranges=['10.244.0.0/16'])
    question = socket.SOCK_DGRAM, addresses.real('10.244.0.5'), port
    found = []

    def bind_and_let_another_thread_ask(sock, endpoint):
        monkeypatch.undo()
        sock.bind(endpoint)
        with ThreadPoolExecutor() as other:
            found.append(other.submit(addresses.real_port, *question).result())

    monkeypatch.setattr(socket.socket, 'bind', bind_and_let_another_thread_ask)
    found.append(addresses.real_port(*question))
    assert found == [port, port]
