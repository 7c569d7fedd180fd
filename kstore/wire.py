"""The wire: length-prefixed msgpack frames, both directions, clients and peers alike.

A frame is a 4-byte big-endian length and that many bytes of msgpack. The length is checked before anything is
allocated for it. The first frame of each side is the *hello*; after it

* a client sends requests `[id, op, ...]` and gets replies `[id, code, body]`, in any order;
* the server also sends stream messages `[0, kind, ...]` (watch events; request id 0 is never a request);
* peers send `[kind, body]`.

Replies carry results that were packed once, when the command was applied: `reply` only glues bytes together.
Numbers below are the protocol: extend them, never renumber.
"""

import struct
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import Any

import msgpack

from kstore.errors import OK, ProtocolError, StoreError, to_wire

MAGIC = 'kstore'
VERSION = 1
LEVEL = 2
"""The feature level of this program's state machine.

Level 2 adds nested transactions, keys over 480 bytes, negative lease ids, auth, and alarms raised by hand. A store
begins at level 1: see `kstore.member.levels`.
"""
FRAME_BYTES_MAX = 32 * 1024 * 1024
"""Largest frame read; a longer length prefix closes the connection."""
REQUEST_BYTES_MAX = 5 * 1024 * 1024
"""The largest frame from a client: the largest command and its envelope."""
HELLO_BYTES_MAX = 4 * 1024
"""Largest first frame: it bounds what a member buffers for an unidentified connection."""
ITEMS_MAX = 1 << 17
"""Longest array or map in a frame."""

_TLS = b'\x16\x03'
"""The first bytes of a TLS client."""

_LENGTH = struct.Struct('>I')
_pack_length = _LENGTH.pack
_packer = msgpack.Packer(use_bin_type=True, autoreset=True)
pack: Callable[[Any], bytes] = _packer.pack
"""One value to msgpack. (One packer serves the process: packing never yields to another coroutine or thread.)"""


class Role(IntEnum):
    CLIENT = 1
    PEER = 2


class Op(IntEnum):
    """The operations that a client can request."""

    RANGE = 1
    WRITE = (
        2  # a packed command (see kstore.state.fsm) and, for a compare-and-swap, its key (see kstore.member.contention)
    )
    WATCH = 3
    UNWATCH = 4
    KEEPALIVE = 5
    LEASE_TTL = 6
    LEASES = 7
    STATUS = 8
    REVISION = 9
    HASH = 10
    SNAPSHOT = 11
    PROGRESS = 12
    ADMIN = 13
    DEFRAG = 14
    USAGE = 15
    ALARMS = 16  # only between members
    CANCEL = 17  # the id of an earlier request, whose sender has given up
    ASK_TERM = 18  # only between members: see kstore.member.leaselinks
    CONFIRM_TERM = 19


WRITE = int(Op.WRITE)
"""For the path of every write: a look-up in an enum takes 0.1 µs."""


class Stream(IntEnum):
    """The kinds of messages that a server sends without a request."""

    CAUGHT_UP = 1  # [0, 1, watch, feed, revision]: from here on the watch is fed by `feed`
    HISTORY = 2  # [0, 2, watch, revision, more, events]
    FEED = 3  # [0, 3, feed, revision, more, events]
    PROGRESS = 4  # [0, 4, feed, revision]
    CANCELLED = 5  # [0, 5, watch, code, body]
    # Notes about the connection. They name watch 0.
    RECEIVING = 6  # [0, 6, 0]: a large request is arriving, and the client's pings wait behind it
    HINDRANCE = 7  # [0, 7, 0, why]: the member cannot follow the store, or with an empty text, follows anew


class Peer(IntEnum):
    """Kinds of frames between members."""

    RAFT = 1  # [1, message bytes]
    FORWARD = 2  # [2, [[id, op, body, guard], ...]]
    ANSWER = 3  # [3, [[id, reply bytes], ...]]
    MARK = 4  # [4, [index, term, checksum]]


def cluster_id(name: str) -> int:
    return zlib.crc32(name.encode())


@dataclass(frozen=True, slots=True)
class Hello:
    """The first frame of each side."""

    role: Role
    cluster: int
    """Cluster id; 0 from a client that does not know it."""
    member: int
    """Member id; 0 from a client."""
    address: str = ''
    """The address of a peer that has joined, for members that missed the join."""
    level: int = 1
    """The sender's feature level (LEVEL), in a hello between members."""
    proof: bytes = b''
    """From a dialling peer its secret, and in the answer to a member the hash of one: see `kstore.member.access`."""
    mark: Any = None
    """Between members, an entry that the sender has applied: see `kstore.member.histories`."""
    past: Any = None
    """In the answer to a member, an entry that this member has applied earlier."""
    origin: Any = None
    """In the answer to a member, the store's origin (`kstore.state.origin`). None if unknown."""
    disputes: Any = None
    """In the answer to a member, whether the sender's log is at odds with a third member."""
    log_end: Any = None
    """From a dialling peer, the term and the index of its last entry. Only reports use it."""

    def encode(self) -> bytes:
        rest = [self.address, self.level, self.proof] if self.address or self.level > 1 else []
        if self.mark is not None:
            rest = [self.address, self.level, self.proof, self.mark, self.past, self.origin, self.disputes]
            rest.append(self.log_end)
        return frame(pack([MAGIC, VERSION, int(self.role), self.cluster, self.member, *rest]))

    @staticmethod
    def decode(payload: bytes) -> Hello:
        """Parse a hello. Raises ProtocolError for anything but a hello of this version."""
        value = unpack(payload)
        if isinstance(value, list) and len(value) == 2 and value[0] == MAGIC:
            raise TurnedAway(str(value[1]))
        if not isinstance(value, list) or len(value) < 5 or value[0] != MAGIC:
            raise ProtocolError('not a kstore connection')
        _, version, role, cluster, member, address, level, proof = [*value, *('', 1, b'')[len(value) - 5 :]][:8]
        if version != VERSION:
            raise ProtocolError(f'protocol version {version!r} is not supported, this is {VERSION}')
        if role not in (Role.CLIENT, Role.PEER) or not (
            isinstance(cluster, int) and isinstance(member, int) and isinstance(level, int)
        ):
            raise ProtocolError('malformed hello')
        address = address if isinstance(address, str) else ''
        proof = proof if isinstance(proof, bytes) else b''
        return Hello(Role(role), cluster, member, address, level, proof, *value[8:13])


class TurnedAway(ProtocolError):
    """A member has answered a client's hello with the reason why it has no room for it."""


def refusal(why: str) -> bytes:
    """What a member sends in place of its hello, before it closes the connection."""
    return frame(pack([MAGIC, why]))


def frame(payload: bytes) -> bytes:
    return _pack_length(len(payload)) + payload


def unpack(payload: bytes | memoryview) -> Any:
    """One msgpack value with nothing after it. Raises ProtocolError."""
    try:
        # msgpack allocates what an array claims to hold. By default it bounds that claim by the payload's size.
        if len(payload) <= ITEMS_MAX:
            return msgpack.unpackb(payload, strict_map_key=False)
        return msgpack.unpackb(payload, strict_map_key=False, max_array_len=ITEMS_MAX, max_map_len=ITEMS_MAX)
    except Exception as e:  # msgpack raises ValueError, its own tree, RecursionError-like StackError
        raise ProtocolError(f'malformed msgpack: {type(e).__name__}') from e


class FrameReader:
    """Splits a stream of bytes into frames. It buffers at most one incomplete frame."""

    __slots__ = ('_buffer', '_limit')

    def __init__(self, limit: int = FRAME_BYTES_MAX) -> None:
        self._buffer = bytearray()
        self._limit = limit

    def allow(self, limit: int) -> None:
        """Change the largest frame, after the hello."""
        self._limit = limit

    @property
    def pending(self) -> int:
        """Bytes of the incomplete frame."""
        return len(self._buffer)

    def feed(self, data: bytes) -> list[bytes]:
        """Payloads completed by `data`, in order. Raises ProtocolError at a length over the limit."""
        buffer = self._buffer
        if not buffer and 4 <= len(data) <= self._limit and _LENGTH.unpack_from(data)[0] == len(data) - 4:
            return [data[4:]]  # the usual case
        source: bytes | bytearray = data
        if buffer:
            buffer += data
            source = buffer
        position = 0
        end = len(source)
        payloads = []
        while end - position >= 4:
            (length,) = _LENGTH.unpack_from(source, position)
            if length > self._limit:
                raise ProtocolError(self._explain(length))
            stop = position + 4 + length
            if stop > end:
                break
            payloads.append(bytes(source[position + 4 : stop]))
            position = stop
        if source is buffer:
            del buffer[:position]
        elif position < end:
            buffer += data[position:]
        return payloads

    def _explain(self, length: int) -> str:
        if self._limit == HELLO_BYTES_MAX and _pack_length(length).startswith(_TLS):
            return 'TLS: this member was started without --tls-cert'
        return f'frame of {length} bytes is over the limit of {self._limit}'


def reply(request: int, result: bytes) -> bytes:
    """The frame for `[request, *result]`, where `result` is a packed code followed by a packed body."""
    head = b'\x93' + pack(request)
    return _pack_length(len(head) + len(result)) + head + result


def success(body: bytes) -> bytes:
    """A result: code 0 and an already packed body."""
    return b'\x00' + body


def failure(error: StoreError) -> bytes:
    """A result: the error's code and body."""
    code, body = to_wire(error)
    return pack(code) + pack(body)


def split_result(result: bytes) -> tuple[int, Any]:
    """Code and body of a result; for tests and for members that look into their own answers."""
    code = result[0]
    if code == OK:
        return OK, unpack(result[1:])
    value = unpack(b'\x92' + result)
    return value[0], value[1]
