"""Runs a function as a traced pod on a machine of its own, which is a new network namespace."""

import contextlib
import fcntl
import multiprocessing.connection
import socket
import struct
from pathlib import Path
from typing import NamedTuple

from kcore.env import Env
from kcore.ip import IPV4
from kcore.statefile import write_state
from kcore.tracing import system
from knode.node.linux import kernel, loopback, policies, sockaddr
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Settings
from tests.support.tracer.running import Fork, start

RANGES = ('10.244.0.0/16', '10.96.0.0/16')
GATEWAY, POD, NEIGHBOUR, STRANGER = (f'10.244.1.{number}' for number in (1, 2, 3, 4))
NETWORK = {'address': POD, 'gateway': GATEWAY, 'ranges': RANGES}
real = loopback.AddressMap(0, RANGES).real
REAL_LOCALHOST = loopback.localhosts(real(POD))['127.0.0.1']
NODE = '127.128.0.1'
OUTER = '192.0.2.1'
"""The machine's address outside 127.0.0.0/8."""
PATIENCE_S = 30
_SIOCSIFFLAGS = 0x8914
_SIOCSIFADDR = 0x8916


def enter_new_machine(outer=OUTER):
    """Move this process into a network namespace whose only interface is `lo`."""
    kernel.unshare(kernel.CLONE_NEWNET)
    Path('/proc/sys/net/ipv4/ping_group_range').write_text('0 0')
    with socket.socket() as sock:
        fcntl.ioctl(sock, _SIOCSIFFLAGS, struct.pack('16sH22x', b'lo', 1))
        if outer:
            fcntl.ioctl(sock, _SIOCSIFADDR, struct.pack('16s24s', b'lo:outer', sockaddr.encode(IPV4, (outer, 0))))


def bound(kind, host, port=0):
    sock = socket.socket(socket.AF_INET6 if ':' in host else socket.AF_INET, kind)
    sock.bind((host, port))
    return sock


def udp(host, port=0):
    return bound(socket.SOCK_DGRAM, host, port)


def listener(host, port=0):
    sock = bound(socket.SOCK_STREAM, host, port)
    sock.listen()
    return sock


def client(server, source=None):
    sock = bound(socket.SOCK_STREAM, source) if source else socket.socket()
    sock.connect(server)
    return sock


class Machine:
    """What the pod can have done outside the tracer. The methods of the sockets that it gets run there too."""

    udp = staticmethod(udp)
    listener = staticmethod(listener)
    client = staticmethod(client)

    def __init__(self, policy_folder):
        self._policy_folder = policy_folder
        self.mark = loopback.AddressMarks().add

    def permit(self, direction, *peers, port=None):
        """Isolate the pod in one direction from all but these addresses, at all ports or at one."""
        spans = sorted([int.from_bytes(IPV4.pack(peer))] * 2 for peer in peers)
        permits = [[spans, protocol, [[port, port]]] for protocol in ('TCP', 'UDP')] if port else [[spans, '', []]]
        self._policy_folder.mkdir(exist_ok=True)
        file = self._policy_folder / policies.file_name(POD, direction)
        write_state(Env.real().disk, file, {'permits': permits}, sync=False)


class _Held(NamedTuple):
    number: int


class _Remote:
    """An object in the machine's process."""

    def __init__(self, pipe, number):
        self._pipe = pipe
        self._number = number

    def __getattr__(self, method):
        def call(*arguments, **keywords):
            self._pipe.send((self._number, method, arguments, keywords))
            result = self._pipe.recv()
            if isinstance(result, OSError):
                raise result
            return _Remote(self._pipe, result.number) if isinstance(result, _Held) else result

        return call


def _serve(pipe, machine):
    """Make the pod's calls until it has ended. `accept` gives only the socket."""
    held = [machine]
    with contextlib.suppress(EOFError):
        while True:
            number, method, arguments, keywords = pipe.recv()
            try:
                result = getattr(held[number], method)(*arguments, **keywords)
            except OSError as e:
                result = e
            if method == 'accept' and isinstance(result, tuple):
                result = result[0]
            if isinstance(result, socket.socket):
                held.append(result)
                result = _Held(len(held) - 1)
            pipe.send(result)


def in_pod(directory, function, *, outer=OUTER, **network):
    """The result of `function(machine)` in a pod without privileges. See `Machine`, and `PodView` for `network`."""
    folder = directory / 'policies'
    settings = NETWORK | {'policies': str(folder), 'routes': str(directory / 'routes')} | network

    def be_pod(pipe):
        socket.setdefaulttimeout(PATIENCE_S)
        return function(_Remote(pipe, 0))

    def supervise(pipe):
        system.call('capset', struct.pack('Ii', 0x20080522, 0), bytes(24))
        tracer = Tracer(directory / 'pod', settings)
        try:
            files = Settings((), directory / 'pod/upper')
            return start(tracer, 'main', files, lambda: be_pod(pipe)).result()
        finally:
            tracer.close()

    def be_machine():
        enter_new_machine(outer)
        ours, theirs = multiprocessing.connection.Pipe()
        pod = Fork(lambda: supervise(theirs))
        theirs.close()
        socket.setdefaulttimeout(PATIENCE_S)
        _serve(ours, Machine(folder))
        return pod.result()

    return Fork(be_machine).result()
