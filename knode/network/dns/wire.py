"""The frame of a DNS message: its header, names and sections. The data of records stay bytes. Pure.

dnspython's `Message` takes several times as long as the rest of an answer. Source: RFC 1035, 4.1, and RFC 6891.
"""

import struct
from collections.abc import Iterable, Sequence
from typing import NamedTuple

HEADER = struct.Struct('!6H')
"""The id, the flags, and the numbers of questions, answers, authorities and additional records."""
QUESTION = struct.Struct('!HH')
"""What follows a question's name: its type and class."""
RECORD = struct.Struct('!HHIH')
"""What follows a record's name: its type, class, TTL and the length of its data."""
TRUNCATED = 0x0200
ROOT = b'\0'
OPT = 41
"""The type of the record with which a sender says that it knows EDNS. Its class is the size that the sender takes."""
OWN_OPT = ROOT + RECORD.pack(OPT, 8192, 0, 0)
LABEL_BYTES_MAX = 63
NAME_BYTES_MAX = 255
POINTER = 0xC000
POINTER_OFFSET_MAX = 0x3FFF

Encoded = tuple[bytes, bytes]
"""A record: its uncompressed name, and all that follows it."""


class Request(NamedTuple):
    """What a response needs of the message that it answers."""

    id: int
    flags: int
    name: bytes
    """The name of its question, as it was sent. It is empty unless there is exactly one question."""
    type: int
    class_: int
    udp_bytes: int | None
    """The size of an answer that the sender takes; None without EDNS."""


def read(data: bytes) -> Request | None:
    """Read a message; None if it is malformed."""
    name = b''
    kind = class_ = 0
    udp_bytes = None
    try:
        number, flags, questions, answers, authorities, additional = HEADER.unpack_from(data)
        at = HEADER.size
        for _ in range(questions):
            end = _end_of_name(data, at, may_point=at > HEADER.size)
            kind, class_ = QUESTION.unpack_from(data, end)
            name = data[at:end] if questions == 1 else b''
            at = end + QUESTION.size
        for left in range(answers + authorities + additional, 0, -1):
            end = _end_of_name(data, at, may_point=True)
            of_record, size, _, length = RECORD.unpack_from(data, end)
            if of_record == OPT:
                if udp_bytes is not None or left > additional or data[at:end] != ROOT:
                    return None
                udp_bytes = size
            at = end + RECORD.size + length
    except struct.error, IndexError, ValueError:
        return None
    return Request(number, flags, name, kind, class_, udp_bytes) if at == len(data) else None


def _end_of_name(data: bytes, start: int, *, may_point: bool) -> int:
    """The offset after a name. A pointer is not followed. Raises IndexError, ValueError."""
    at = start
    while length := data[at]:
        if may_point and length >= POINTER >> 8:
            return at + 2
        at += 1 + length
        if length > LABEL_BYTES_MAX or at - start >= NAME_BYTES_MAX:
            raise ValueError('a label or a name is too long')
    return at + 1


def labels(name: bytes) -> list[bytes]:
    """The labels of an uncompressed name, without the root's."""
    found = []
    at = 0
    while length := name[at]:
        found.append(name[at + 1 : at + 1 + length])
        at += 1 + length
    return found


def response(request: Request, flags: int, sections: Sequence[Iterable[Encoded]], bytes_max: int) -> bytes:
    """Write a response with the answers, authorities and additional records that fit.

    If one does not fit, the response is marked as truncated. CoreDNS does that too if only additional ones are lost.
    """
    out = bytearray(HEADER.size)
    offsets: dict[bytes, int] = {}
    if request.name:
        _add_name(out, request.name, offsets)
        out += QUESTION.pack(request.type, request.class_)
    opt = b'' if request.udp_bytes is None else OWN_OPT
    room = bytes_max - len(opt)
    counts = [0, 0, int(bool(opt))]
    for section, (name, rest) in ((n, record) for n, records in enumerate(sections) for record in records):
        before = len(out)
        _add_name(out, name, offsets)
        out += rest
        if len(out) > room:
            del out[before:]
            flags |= TRUNCATED
            break
        counts[section] += 1
    HEADER.pack_into(out, 0, request.id, flags, int(bool(request.name)), *counts)
    return bytes(out + opt)


def _add_name(out: bytearray, name: bytes, offsets: dict[bytes, int]) -> None:
    """Append a name, with a pointer in place of an ending that was written before. offsets: those of the endings."""
    while name != ROOT:
        ending = name.lower()  # no length is the code of a letter
        if ending in offsets:
            out += (POINTER | offsets[ending]).to_bytes(2)
            return
        if len(out) <= POINTER_OFFSET_MAX:
            offsets[ending] = len(out)
        out += name[: 1 + name[0]]
        name = name[1 + name[0] :]
    out += ROOT
