"""A process in a pod's network that runs commands: lines of JSON on its standard input and output.

Run by path with the arguments of a process that keeps the namespaces, then `pod=FD`.
"""

import json
import socket
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[5]))

from kcore.ip import family_of
from knode.network.netns.spaces import CLONE_NEWNET, CLONE_NEWUSER, NO_USER, enter

IP_FREEBIND = 15
sockets: dict[str, socket.socket] = {}


def listen(name: str, address: str, port: int) -> list[object]:
    sockets[name] = socket.create_server((address, port), family=family_of(address).domain)
    return list(sockets[name].getsockname())


def accept(name: str, what: str) -> list[object]:
    """Answer the next connection with `what` and keep it."""
    sockets[what], client = sockets[name].accept()
    sockets[what].sendall(what.encode())
    return list(client)


def connect(name: str, address: str, port: int) -> str:
    """Open a connection, keep it under this name, and return the server's greeting."""
    sockets[name] = socket.create_connection((address, port), 5)
    return sockets[name].recv(100).decode()


def connect_with_options(address: str, port: int) -> str:
    """Return the greeting of a connection whose packets have an IPv6 extension header."""
    with socket.socket(socket.AF_INET6) as sock:
        sock.settimeout(5)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_DSTOPTS, bytes([0, 0, 1, 4, 0, 0, 0, 0]))
        sock.connect((address, port))
        return sock.recv(100).decode()


def say(name: str, what: str) -> None:
    sockets[name].sendall(what.encode())


def hear(name: str) -> str:
    return sockets[name].recv(100).decode()


def ask(address: str, port: int, what: str) -> str:
    """Send a UDP datagram and return the answer."""
    with socket.socket(family_of(address).domain, socket.SOCK_DGRAM) as sock:
        sock.settimeout(5)
        sock.connect((address, port))
        sock.send(what.encode())
        return sock.recv(100).decode()


def ask_at_once(address: str, port: int, flows: int, questions: list[str]) -> list[list[str]]:
    """Send these datagrams from each of some new sockets, and then return the answers of each."""
    clients = [socket.socket(family_of(address).domain, socket.SOCK_DGRAM) for _ in range(flows)]
    for client in clients:
        client.settimeout(5)
        for question in questions:
            client.sendto(question.encode(), (address, port))
    return [[client.recv(100).decode() for _ in questions] for client in clients]


def send_as(source: str, address: str, port: int) -> None:
    """Send a datagram from any address."""
    with socket.socket(family_of(address).domain, socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        sock.bind((source, 0))
        sock.sendto(source.encode(), (address, port))


def close(name: str) -> None:
    sockets.pop(name).close()


def main() -> None:
    given = dict(argument.split('=', 1) for argument in sys.argv[1:])
    if int(given['user']) != NO_USER:
        enter(int(given['user']), CLONE_NEWUSER)
    enter(int(given['pod']), CLONE_NEWNET)
    for line in sys.stdin:
        order, *rest = json.loads(line)
        try:
            answer = {'ok': globals()[order](*rest)}
        except OSError as e:
            answer = {'error': e.errno or str(e)}
        print(json.dumps(answer), flush=True)


if __name__ == '__main__':
    main()
