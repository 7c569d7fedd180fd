"""A command: one write, as a client sends it and as the log stores it.

Its encoding is the msgpack array `[client, sequence, acked, retry, action, *arguments]`. It is part of the log format.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Any

from kstore.errors import BadRequest, TooLarge
from kstore.wire import pack, unpack

COMMAND_BYTES_MAX = 4 * 1024 * 1024
"""Largest encoded command; a larger one is refused before it is proposed."""


class Action(IntEnum):
    """What a command does, with its arguments and its result. The numbers are part of the log format."""

    TXN = 1  # [compares, success, failure] → [revision, succeeded, results]
    PUT = 2  # [key, value, lease, flags] → [revision, previous]
    DELETE = 3  # [key, end, flags] → [revision, deleted, previous]
    COMPACT = 4  # [revision] → [revision]
    GRANT = 5  # [lease, ttl] → [lease, ttl]
    REVOKE = 6  # [lease] → [revision]
    EXPIRE = 7  # [[lease, ...]] → [revision]
    CHECKPOINT = 8  # [[[lease, remaining], ...]] → [revision]
    NOTHING = 9  # [] → [revision]; a barrier
    MEMBER = 10  # [member, address] → [revision]; the address of a removed member is empty


_ACTIONS = {int(action): action for action in Action}


@dataclass(slots=True)
class Command:
    """An action, and the session fields that make it apply exactly once (see `kstore.state.session`)."""

    action: Action
    arguments: Sequence[Any] = ()
    client: int = 0
    """The id of the client's session. Commands that members propose themselves have none."""
    sequence: int = 0
    """Number of this write within the session."""
    acked: int = 0
    """The lowest sequence number whose result the client still waits for."""
    retry: bool = False
    """Whether an earlier attempt may have been applied."""

    def encode(self) -> bytes:
        return pack((self.client, self.sequence, self.acked, self.retry, self.action, *self.arguments))

    @staticmethod
    def decode(data: bytes) -> Command:
        """Parse an encoded command. Raises ProtocolError, BadRequest. The state machine checks the arguments."""
        try:
            client, sequence, acked, retry, number, *arguments = unpack(data)
            action = _ACTIONS[number]
        except (ValueError, TypeError, KeyError):
            raise BadRequest('malformed command') from None
        if not (type(client) is type(sequence) is type(acked) is int and 0 <= client < 1 << 64 and sequence >= 0):
            raise BadRequest('malformed command')
        return Command(action, arguments, client, sequence, acked, retry)


def too_large(data: bytes) -> TooLarge:
    """The error for an encoded command over COMMAND_BYTES_MAX."""
    return TooLarge(f'request of {len(data)} bytes is over the limit of {COMMAND_BYTES_MAX}')
