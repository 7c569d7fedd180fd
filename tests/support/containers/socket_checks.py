"""A program for a pod that checks what its sockets report. Its argument is the pod's address.

The same checks pass in a network namespace, so they state what the kernel does.
"""

import errno
import socket
import sys
from socket import AF_INET6, SOCK_DGRAM


def same(found, wanted):
    assert found == wanted, (found, wanted)


def failure(function, *arguments):
    try:
        function(*arguments)
    except OSError as e:
        return errno.errorcode[e.errno]
    return None


def refused(host, port):
    same(failure(socket.create_connection, (host, port)), 'ECONNREFUSED')


def meet(listener, host, seen=''):
    """Connect to the listener at `host`, which the listener's side writes as `seen`."""
    port = listener.getsockname()[1]
    with socket.create_connection((host, port)) as client:
        accepted, peer = listener.accept()
        same(client.getpeername()[:2], (host, port))
        same(client.getsockname()[:2], (host, peer[1]))
        same(accepted.getsockname()[:2], (seen or host, port))
        same(peer[0], seen or host)
        same(accepted.getpeername(), peer)


def check_wildcard(pod):
    for port in (80, 8080, 0):
        with socket.create_server(('', port)) as listener:
            name = listener.getsockname()
            same(name, ('0.0.0.0', port or name[1]))
            same(failure(socket.create_server, ('127.0.0.1', name[1])), 'EADDRINUSE')
            meet(listener, pod)
            meet(listener, '127.0.0.1')
    with socket.socket() as unbound:
        unbound.listen()
        meet(unbound, '127.0.0.1')


def check_single_addresses(pod):
    with socket.create_server(('127.0.0.1', 80)) as local:
        meet(local, '127.0.0.1')
        refused(pod, 80)
        same(failure(socket.create_server, ('', 80)), 'EADDRINUSE')
    with socket.create_server((pod, 8080)) as public:
        meet(public, pod)
        refused('127.0.0.1', 8080)
    same(failure(socket.create_server, ('127.90.0.1', 80)), 'EADDRNOTAVAIL')


def check_shared_port(pod):
    with (
        socket.create_server(('127.0.0.1', 83), reuse_port=True) as local,
        socket.create_server(('', 83), reuse_port=True) as public,
    ):
        meet(public, pod)
        meet(local, '127.0.0.1')


def check_ipv6(pod):
    if failure(socket.socket, AF_INET6):  # the kernel has no IPv6
        return
    with socket.create_server(('::', 81), family=AF_INET6, dualstack_ipv6=True) as both:
        same(both.getsockname()[:2], ('::', 81))
        meet(both, pod, f'::ffff:{pod}')
        meet(both, '127.0.0.1', '::ffff:127.0.0.1')
        meet(both, '::1')
    with socket.create_server(('::', 82), family=AF_INET6) as six, socket.create_server(('', 82)) as four:
        same(six.getsockname()[:2], ('::', 82))
        meet(six, '::1')
        meet(four, '127.0.0.1')
    assert socket.getaddrinfo('localhost', 80)


def check_datagrams(pod):
    for bound, host in (('', pod), ('', '127.0.0.1'), ('127.0.0.1', '127.0.0.1'), (pod, pod)):
        with socket.socket(type=SOCK_DGRAM) as server, socket.socket(type=SOCK_DGRAM) as client:
            server.bind((bound, 53))
            client.sendto(b'?', (host, 53))
            peer = server.recvmsg(1)[3]
            same(peer, (host, client.getsockname()[1]))
            server.sendmsg([b'!'], [], 0, peer)
            same(client.recvfrom(1), (b'!', (host, 53)))
            with socket.socket(type=SOCK_DGRAM) as connected:
                connected.connect((host, 53))
                connected.send(b'?')
                server.sendto(b'!', server.recvfrom(1)[1])
                same(connected.recvfrom(1), (b'!', (host, 53)))


def check_interfaces(_):
    assert {'lo', 'eth0'} <= {name for _, name in socket.if_nameindex()}, socket.if_nameindex()
    same(socket.if_indextoname(socket.if_nametoindex('eth0')), 'eth0')


if __name__ == '__main__':
    socket.setdefaulttimeout(30)
    for check in (
        check_wildcard,
        check_single_addresses,
        check_shared_port,
        check_ipv6,
        check_datagrams,
        check_interfaces,
    ):
        check(sys.argv[1])
    print('checked')
