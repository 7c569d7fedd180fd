"""Reads and writes the control messages of sendmsg and recvmsg. Source: cmsg(3), put_cmsg in the kernel's scm.c."""

import errno
import struct
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from kcore.tracing.system import failure
from knode.runtime.tracer.threads import PodThread

END = struct.Struct('=qQi4x')
"""The end of struct msghdr: msg_control, msg_controllen and msg_flags."""
BYTES_MAX = 2048
"""Room for the most descriptors that one message can have, and for some small parts. More is not translated."""
_CMSGHDR = struct.Struct('Qii')


class Control(NamedTuple):
    """One control message."""

    level: int
    kind: int
    data: bytes


def unpack(buffer: bytes) -> Iterator[Control]:
    """The messages in a buffer. Raises OSError for a wrong length."""
    at = 0
    while at + _CMSGHDR.size <= len(buffer):
        length, level, kind = _CMSGHDR.unpack_from(buffer, at)
        if not _CMSGHDR.size <= length <= len(buffer) - at:
            raise failure(errno.EINVAL)
        yield Control(level, kind, buffer[at + _CMSGHDR.size : at + length])
        at += length + -length % 8  # each begins at a whole word


def pack(messages: Iterable[Control], capacity: int = BYTES_MAX) -> tuple[bytes, bool]:
    """A buffer with as much of the messages as fits, and whether anything was cut off."""
    buffer = b''
    for level, kind, data in messages:
        room = capacity - len(buffer) - _CMSGHDR.size
        if room >= 0:
            kept = data[:room]
            buffer += _CMSGHDR.pack(_CMSGHDR.size + len(kept), level, kind) + kept + bytes(-len(kept) % 8)
        if room < len(data):
            return buffer[:capacity], True
    return buffer[:capacity], False


def translated(t: PodThread, header: bytes, translate: Callable[[Control], Control]) -> bytes:
    """Translate the messages that a thread sends. header: its struct msghdr, or any end of that. Raises OSError."""
    address, size, flags = END.unpack(header[-END.size :])
    if not 0 < size <= BYTES_MAX:
        return header
    given = list(unpack(t.read(address, size)))
    real = [translate(message) for message in given]
    if real == given:
        return header
    buffer, _ = pack(real)
    return header[: -END.size] + END.pack(t.put(buffer), len(buffer), flags)


def extended(t: PodThread, header: bytes, message: Control) -> bytes:
    """Add to the messages that a thread sends. header: as for `translated`. Raises OSError."""
    address, size, flags = END.unpack(header[-END.size :])
    given = unpack(t.read(address, size)) if 0 < size <= BYTES_MAX else ()
    buffer, is_cut = pack([*given, message])
    if is_cut or size > BYTES_MAX:
        raise failure(errno.ENOBUFS)
    return header[: -END.size] + END.pack(t.put(buffer), len(buffer), flags)
