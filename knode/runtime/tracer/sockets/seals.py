"""Keeps strangers' datagrams from a pod's localhost, and from passing as localhost at its other address.

Any user of the machine can send from the pod's real addresses, and `read` does not stop at the tracer. So the kernel
decides: each datagram that the pod sends to itself carries a secret in an IP option, its seal, and a filter on each of
the pod's UDP sockets asks for it. Each endpoint has another seal, so whoever binds a free one learns only that one's.

Sources: RFC 791 for the option, and Documentation/networking/filter.rst of Linux.
"""

import errno
import os
import socket
import struct
from collections.abc import Collection

from kcore.ip import IPV4
from kcore.tracing.answers import InjectedCall
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.sockets.addresses import DISCARD_PORT, PodView
from knode.runtime.tracer.sockets.control import Control
from knode.runtime.tracer.sockets.known import set_option
from knode.runtime.tracer.threads import PodThread

SO_ATTACH_FILTER = 26
SO_DETACH_FILTER = 27
_FULL_ROUTE_RECORD = bytes([7, 12, 13, 0])
"""How the option begins: any user may send a record of the route, and the kernel leaves a full one as it is."""
_SECRET_BYTES = 8
_INSTRUCTION = struct.Struct('=HBBI')
_SOCK_FPROG = struct.Struct('=H6xQ')
_LOAD_WORD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_IP_HEADER = 0xFFF00000
"""SKF_NET_OFF: where a filter finds the IP header."""
_SOURCE, _DESTINATION, _OPTIONS = _IP_HEADER + 12, _IP_HEADER + 16, _IP_HEADER + 20
_WHOLE = 0xFFFFFFFF


def _filter(localhosts: Collection[str], seal: bytes) -> bytes:
    """A program that passes a datagram from or to the two addresses of localhost only if it has the seal."""
    first, second = (int.from_bytes(IPV4.pack(address)) for address in localhosts)
    _, high, low = struct.unpack('!III', seal)
    program = [  # the code, the instructions to skip if equal and if not, and the operand
        (_LOAD_WORD, 0, 0, _SOURCE),
        (_JUMP_IF_EQUAL, 4, 0, first),
        (_JUMP_IF_EQUAL, 3, 0, second),
        (_LOAD_WORD, 0, 0, _DESTINATION),
        (_JUMP_IF_EQUAL, 1, 0, first),
        (_JUMP_IF_EQUAL, 0, 4, second),
        (_LOAD_WORD, 0, 0, _OPTIONS + 4),
        (_JUMP_IF_EQUAL, 0, 3, high),
        (_LOAD_WORD, 0, 0, _OPTIONS + 8),
        (_JUMP_IF_EQUAL, 0, 1, low),
        (_RETURN, 0, 0, _WHOLE),
        (_RETURN, 0, 0, 0),
    ]
    return b''.join(_INSTRUCTION.pack(*instruction) for instruction in program)


def as_control(seal: bytes) -> Control:
    """The control message that gives one datagram this seal, in place of its socket's. Empty: none."""
    return Control(socket.IPPROTO_IP, socket.IP_RETOPTS, seal)


def _has_ip_options() -> bool:
    """gVisor has neither IP options nor filters."""
    with socket.socket(IPV4.domain, socket.SOCK_DGRAM) as sock:
        try:
            sock.sendmsg([bytes(0xFFFF)], [as_control(b'')], 0, ('127.0.0.1', DISCARD_PORT))  # too long to be sent
        except OSError as e:
            return e.errno != errno.EINVAL
    return True


class Seals:
    """The seals of one pod. The pods on a node's network have none: their localhost is the node's."""

    def __init__(self, view: PodView) -> None:
        self._localhosts = view.localhosts.values()
        self._addresses = {view.real, *self._localhosts}
        self._made: dict[Endpoint, bytes] = {}
        self.are_in_use = not view.is_node and _has_ip_options()

    def of(self, receiver: Endpoint) -> bytes:
        """The IP options of a datagram for a real endpoint; empty if that is not the pod's."""
        if not self.are_in_use or receiver[0] not in self._addresses:
            return b''
        return self._made.setdefault(receiver, _FULL_ROUTE_RECORD + os.urandom(_SECRET_BYTES))

    def guard(self, thread: PodThread, real: Endpoint) -> InjectedCall:
        """The call that makes the stopped call's socket ask for the seal of its real endpoint."""
        program = _filter(self._localhosts, self.of(real))
        fprog = _SOCK_FPROG.pack(len(program) // _INSTRUCTION.size, thread.put(program))
        return _set(thread, socket.SOL_SOCKET, SO_ATTACH_FILTER, fprog)


def unguard(thread: PodThread) -> InjectedCall:
    """The call that undoes `Seals.guard`."""
    return set_option(thread, socket.SOL_SOCKET, SO_DETACH_FILTER, 0)


def seal_all(thread: PodThread, seal: bytes) -> InjectedCall:
    """The call that gives this seal to what the stopped call's socket sends to its peer. Empty: none."""
    return _set(thread, socket.IPPROTO_IP, socket.IP_OPTIONS, seal)


def _set(thread: PodThread, level: int, name: int, value: bytes) -> InjectedCall:
    return InjectedCall('setsockopt', thread.integer(0), level, name, thread.put(value), len(value))
