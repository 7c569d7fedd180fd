"""The record that a member of a local store keeps of its clients' calls, and of its own changes.

Its invariant: a call is on record before the member serves it, a response before the client can have it, and a change
before the member reports its revision to `check`. So no kill loses what a client knows, and the noted times lie within
those that the client saw. Each run of a member appends msgpack arrays to a file of its own, whose end may be torn.
"""

from __future__ import annotations

import itertools
import os
import sys
from collections.abc import Callable, Sequence
from enum import IntEnum
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kcore.env import Clock, RealDisk
from kcore.ip import join_address
from kstore.errors import ProtocolError
from kstore.wire import FrameReader, Op, pack, unpack

if TYPE_CHECKING:
    import asyncio

    from kcore.network.grpc.calls import Call
    from kstore.etcdapi.core import Handler
    from kstore.etcdapi.lazy import LazyFrontend
    from kstore.member.member import Member
    from kstore.mvcc.store import Change

NATIVE = 'kstore'
"""The method of all requests of the store's own protocol."""
KEY_METHODS = ('KV/Range', 'KV/Put', 'KV/DeleteRange', 'KV/Txn')
QUEUE_METHODS = (
    'Lock/Lock', 'Lock/Unlock', 'Election/Campaign', 'Election/Proclaim', 'Election/Resign', 'Election/Leader',
)  # fmt: skip
"""etcd's methods for which the member itself reads and writes the keys of a lock."""
_PACKED_INTEGER_BYTES = (1, 2, 3, 5, 9)


class Note(IntEnum):
    """The kinds of entries. Each goes on with its moment, and those of a call then with the call's number."""

    ASKED = 1  # client, method, request
    ANSWERED = 2  # response
    FAILED = 3  # gRPC's status code, or None if the client of our own protocol has left
    CHANGED = 4  # [[revision, is_put, packed key-value], ...]


def moment(clock: Clock) -> int:
    return int(clock.monotonic() * 1e9)


class Witness:
    """Writes the record of one run of a member."""

    def __init__(self, folder: Path, name: str, clock: Clock) -> None:
        self._name = name
        self._clock = clock
        self._file = RealDisk().open_append(folder / f'{moment(clock)}-{name}')
        self._numbers = itertools.count(1)

    def note(self, kind: Note, *fields: Any) -> None:
        try:
            self._file.append(pack([int(kind), moment(self._clock), *fields]))
        except OSError as e:  # the member would turn an exception into a response
            print(f'the calls cannot be recorded: {e}', file=sys.stderr, flush=True)
            os._exit(1)

    def asked(self, transport: asyncio.BaseTransport, method: str, request: bytes) -> int:
        """Note a request, and return the number of its call."""
        number = next(self._numbers)
        peer = transport.get_extra_info('peername')  # None if the client has gone already
        client = join_address(*peer[:2]) if peer else 'a client'
        self.note(Note.ASKED, number, f'{client} at {self._name}', method, request)
        return number

    def observe(self, member: Member, frontend: LazyFrontend) -> None:
        """Record a member's changes, and the calls of etcd's protocol."""
        publish = member.fsm.on_changes

        def changed(changes: Sequence[Change], revision: int) -> None:
            self.note(Note.CHANGED, [(change.revision, change.is_put, change.key_value) for change in changes])
            publish(changes, revision)

        member.fsm.on_changes = changed
        frontend.wrap = self._recorded

    def _recorded(self, method: str, handler: Handler) -> Handler:
        def handle(call: Call, request: Any) -> Any:
            self._follow(call, self.asked(call.client.transport, method, request.SerializeToString()))
            return handler(call, request)

        return handle if method in (*KEY_METHODS, *QUEUE_METHODS) else handler

    def _follow(self, call: Call, number: int) -> None:
        """Note how a call ends. Its methods are replaced, so that a member without a witness pays nothing."""
        is_open = True

        def end(kind: Note, outcome: bytes | int) -> None:
            nonlocal is_open
            if is_open:
                is_open = False
                self.note(kind, number, outcome)

        def noting[T](send: Callable[[T], None], whole: Callable[[T], bytes]) -> Callable[[T], None]:
            def note_and_send(response: T) -> None:
                end(Note.ANSWERED, whole(response))
                send(response)

            return note_and_send

        call.reply = noting(call.reply, bytes)  # type: ignore[method-assign, assignment]
        call.reply_parts = noting(call.reply_parts, b''.join)  # type: ignore[method-assign, assignment]
        call.when_closed(lambda: end(Note.FAILED, int(call.code)))


class FrameTap:
    """Finds the reads and writes of keys in the bytes of one connection, if that has the store's own protocol."""

    def __init__(self, witness: Witness, transport: asyncio.BaseTransport) -> None:
        self._witness = witness
        self._transport = transport
        self._requests: FrameReader | None = FrameReader()
        self._open: dict[bytes, int] = {}
        """The number of each call that has no response yet, by the packed id of its request."""

    def received(self, data: bytes) -> None:
        try:
            for payload in self._requests.feed(data) if self._requests else ():
                match unpack(payload):
                    case [int(request), Op.RANGE | Op.WRITE | Op.REVISION, *_]:
                        self._open[pack(request)] = self._witness.asked(self._transport, NATIVE, payload)
        except ProtocolError:  # the member refuses these bytes too, unless they are the beginning of HTTP
            self._requests = None

    def sending(self, frames: bytes) -> None:
        """Note the responses in whole frames. Each is an array that begins with the id of its request."""
        for payload in FrameReader().feed(frames) if self._open else ():
            for size in _PACKED_INTEGER_BYTES:
                if number := self._open.pop(payload[1 : 1 + size], 0):
                    self._witness.note(Note.ANSWERED, number, payload)

    def closed(self) -> None:
        while self._open:
            self._witness.note(Note.FAILED, self._open.popitem()[1], None)
