"""A command: one write, as a client sends it and as the log stores it.

Its encoding is the msgpack array `[client, sequence, acked, retry, action, *arguments]`. It is part of the log format.
A member that knows who sent it stamps it: `[[name, since], command]`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, NamedTuple

from kstore.errors import BadRequest, TooLarge
from kstore.wire import pack, unpack

COMMAND_BYTES_MAX = 4 * 1024 * 1024
"""Largest encoded command; a larger one is refused before it is proposed."""
STAMPED = b'\x92'
"""The first byte of a command that has a caller."""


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
    UPGRADE = 11  # [[member, ...]] → [revision]; raises the level, which these members are known to have
    AUTH = 12  # [verb, *arguments] → [revision]; see kstore.state.auth
    ALARM = 13  # [member, 'NOSPACE' or 'CORRUPT', raised] → [revision]
    DESCRIBE = 20  # [member, {field: value}] → [revision]; sets fields of a member's profile


_ACTIONS = {int(action): action for action in Action}
_ARGUMENT_COUNTS = {
    Action.TXN: {3},
    Action.PUT: {2, 3, 4},
    Action.DELETE: {1, 2, 3},
    Action.COMPACT: {1},
    Action.GRANT: {2},
    Action.REVOKE: {1},
    Action.EXPIRE: {1},
    Action.CHECKPOINT: {1},
    Action.NOTHING: {0},
    Action.MEMBER: {2},
    Action.UPGRADE: {1},
    Action.AUTH: {1, 2, 3, 4, 5},
    Action.ALARM: {3},
    Action.DESCRIBE: {2},
}


class Caller(NamedTuple):
    """The user who makes a request."""

    name: str
    since: int = 0
    """For a token, the auth revision at which its password was set; 0 for a certificate."""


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
    caller: Caller | None = None

    def encode(self) -> bytes:
        data = pack((self.client, self.sequence, self.acked, self.retry, self.action, *self.arguments))
        return data if self.caller is None else stamp(self.caller, data)

    def check_argument_count(self) -> None:
        """Raise BadRequest if the action takes more or fewer arguments. Its handler checks their types."""
        if len(self.arguments) not in _ARGUMENT_COUNTS[self.action]:
            raise BadRequest(f'malformed command: {self.action.name} does not take {len(self.arguments)} arguments')

    @staticmethod
    def decode(data: bytes) -> Command:
        """Parse an encoded command. Raises ProtocolError, BadRequest. The state machine checks the arguments."""
        try:
            fields = unpack(data)
            caller = None
            if data[0] == 0x92:
                caller = Caller(*fields[0])
                fields = fields[1]
            client, sequence, acked, retry, number, *arguments = fields
            action = _ACTIONS[number]
        except ValueError, TypeError, LookupError:
            raise BadRequest('malformed command') from None
        if not (type(client) is type(sequence) is type(acked) is int and 0 <= client < 1 << 64 and sequence >= 0):
            raise BadRequest('malformed command')
        if caller is not None and type(caller.name) is not str:
            raise BadRequest('malformed command')
        return Command(action, arguments, client, sequence, acked, retry, caller)


def encode_request(client: int, sequence: int, acked: int, retry: bool, request: tuple[Any, ...]) -> bytes:
    """Encode a command without a caller. `request` is the action, followed by its arguments."""
    return pack((client, sequence, acked, retry, *request))


def stamp(caller: Caller, command: bytes) -> bytes:
    """Add the caller to an encoded command."""
    return STAMPED + pack(caller) + command


def too_large(data: bytes) -> TooLarge:
    """The error for an encoded command over COMMAND_BYTES_MAX."""
    return TooLarge(f'request of {len(data)} bytes is over the limit of {COMMAND_BYTES_MAX}')
