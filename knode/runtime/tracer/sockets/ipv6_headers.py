"""The hop limit and the traffic class of a datagram for ::1. It really travels by IPv4, whose TTL and TOS carry them.

Source: RFC 3542, section 6; ip(7).
"""

import socket
from collections.abc import Iterator

from kcore.ip import IPV6, family_of
from kcore.tracing.answers import PROCEED
from knode.runtime.tracer.sockets import control
from knode.runtime.tracer.sockets.control import Control
from knode.runtime.tracer.sockets.known import INT, Calls, option, read_address, set_option
from knode.runtime.tracer.threads import PodThread

_IP_TOS = 1
_IP_TTL = 2
_IP_RECVTTL = 12
_IP_RECVTOS = 13
_IPV6_RECVHOPLIMIT = 51
_IPV6_HOPLIMIT = 52
_IPV6_RECVTCLASS = 66
_IPV6_TCLASS = 67
OPTIONS = {_IPV6_RECVHOPLIMIT: _IP_TTL, _IPV6_RECVTCLASS: _IP_TOS}
"""The options by which a program asks for the two fields, each with the control message of IPv4 that has the field."""
_IPV4_OPTIONS = {_IP_TTL: _IP_RECVTTL, _IP_TOS: _IP_RECVTOS}
_AS_IPV6 = {_IP_TTL: _IPV6_HOPLIMIT, _IP_TOS: _IPV6_TCLASS}
_AS_IPV4 = {_IPV6_HOPLIMIT: _IP_TTL, _IPV6_TCLASS: _IP_TOS}
_LEFT_TO_KERNEL = (INT.pack(-1), INT.pack(0))
"""-1 asks for the default, and IPv4 has no TTL of 0."""
_MSGHDR_BYTES = 56


def is_ipv6(thread: PodThread, name: int, size: int) -> bool:
    """Whether a socket address in the thread's memory is one of IPv6, and no mapped one of IPv4."""
    found = read_address(thread, name, size)
    return found is not None and family_of(found[1][0]) is IPV6


def as_ipv4(message: Control) -> Control:
    if message.level == socket.IPPROTO_IPV6 and message.kind in _AS_IPV4 and message.data not in _LEFT_TO_KERNEL:
        return Control(socket.IPPROTO_IP, _AS_IPV4[message.kind], message.data)
    return message


class Wanted:
    """The fields that one socket asks for, each named by its control message of IPv4."""

    def __init__(self) -> None:
        self.of_ipv6: set[int] = set()
        self._of_ipv4: dict[int, bool] = {}
        """For each field that the kernel has been asked for: whether the program had done that itself."""

    def set_option(self, thread: PodThread) -> Calls[int]:
        result = yield PROCEED
        if result == 0:
            is_on = yield from option(thread, socket.IPPROTO_IPV6, thread.integer(2))
            (self.of_ipv6.add if is_on else self.of_ipv6.discard)(OPTIONS[thread.integer(2)])
        return result

    def receive(self, thread: PodThread, name: int, size: int, receiving: Calls[int]) -> Calls[int]:
        """Let the steps of a recvmsg use a buffer of the tracer, and give the program its translation."""
        for field in sorted(self.of_ipv6 - self._of_ipv4.keys()):
            was_on = yield from option(thread, socket.IPPROTO_IP, _IPV4_OPTIONS[field])
            self._of_ipv4.setdefault(field, bool(was_on))
            yield set_option(thread, socket.IPPROTO_IP, _IPV4_OPTIONS[field], 1)
        end = thread.arguments[1] + _MSGHDR_BYTES - control.END.size
        address, capacity, flags = control.END.unpack(thread.read(end, control.END.size))
        ours = thread.put(bytes(control.BYTES_MAX))
        thread.write(end, control.END.pack(ours, control.BYTES_MAX, flags))
        result = yield from receiving
        _, used, flags = control.END.unpack(thread.read(end, control.END.size))
        if result < 0:
            thread.write(end, control.END.pack(address, capacity, flags))
            return result
        shown = self._shown(thread.read(ours, used), from_ipv6=is_ipv6(thread, name, size))
        buffer, is_cut = control.pack(shown, capacity if address else 0)
        thread.write(end, control.END.pack(address, len(buffer), flags | socket.MSG_CTRUNC if is_cut else flags))
        thread.write(address, buffer)
        return result

    def _shown(self, buffer: bytes, *, from_ipv6: bool) -> Iterator[Control]:
        for message in control.unpack(buffer):
            if message.level != socket.IPPROTO_IP or message.kind not in self._of_ipv4:
                yield message
            elif from_ipv6 and message.kind in self.of_ipv6:
                yield Control(socket.IPPROTO_IPV6, _AS_IPV6[message.kind], message.data.ljust(INT.size, b'\0'))
            elif not from_ipv6 and self._of_ipv4[message.kind]:
                yield message
