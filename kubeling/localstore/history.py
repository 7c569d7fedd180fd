"""What clients asked and were told, in one order of time.

Moments are numbers from one counter, not seconds: many things happen at the same instant of a clock, and a checker
needs to know which came first.
"""

import copy
import itertools
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from kstore import errors
from kstore.client import StoreClient
from kstore.model import CasReply, DeleteReply, GetReply, RangeReply, TxnReply, WriteReply
from kstore.wire import pack, unpack
from kubeling.chaos.timeline import Write
from kubeling.localstore.journal import Journal

NEVER = 1 << 60
"""The end of an operation with an unknown outcome: it may take effect at any later moment, or not at all."""
CERTAIN = (
    errors.BadRequest, errors.Compacted, errors.Denied, errors.FutureRevision, errors.KeyNotFound,
    errors.LeaseNotFound, errors.NoSpace, errors.Refused, errors.TooLarge,
)  # fmt: skip
"""Errors after which nothing has been done; any other leaves the outcome open."""
READS = ('get', 'range', 'revision')
TEXT_MAX = 400
"""The most characters of one value in a message."""


def brief(value: object) -> str:
    text = repr(value)
    return text if len(text) <= TEXT_MAX else f'{text[:TEXT_MAX]}…'


@dataclass(eq=False, slots=True)
class Operation:
    """One call of one client.

    `kind` is a method of `StoreClient`, or else `end` with the arguments (lease, revision): the end of a lease, which
    a simulation can see.
    """

    client: str
    kind: str
    arguments: tuple[Any, ...]
    call: int
    end: int = NEVER
    result: Any = None
    """The method's result, or one of the errors in CERTAIN; None while the outcome is unknown."""
    options: Mapping[str, Any] = field(default_factory=dict)

    @property
    def request(self) -> str:
        options = (f'{name}={brief(value)}' for name, value in self.options.items() if value)
        return f'{self.kind}({", ".join([*map(brief, self.arguments), *options])})'

    def __str__(self) -> str:
        return f'{self.client}: {self.request} -> {"unknown" if self.end == NEVER else brief(self.result)}'


@dataclass
class History:
    """The calls of all clients, which may run on several threads."""

    operations: list[Operation] = field(default_factory=list)
    now: Callable[[], int] = field(default_factory=lambda: itertools.count(1).__next__)

    async def record[T](
        self, client: str, kind: str, method: Callable[..., Awaitable[T]], /, *arguments: Any, **options: Any
    ) -> T:
        """Call the method, and note what came of it."""
        op = Operation(client, kind, arguments, self.now(), options=options)
        self.operations.append(op)
        try:
            result = await method(*arguments, **options)
        except CERTAIN as e:
            op.result = type(e)(str(e))  # without the frames of its traceback
            op.end = self.now()
            raise
        has_lists = isinstance(result, RangeReply | DeleteReply | TxnReply)  # which the caller may change
        op.result = copy.deepcopy(result) if has_lists else result
        op.end = self.now()
        return result


@dataclass(frozen=True)
class Recording:
    """Where the clients of one store note their calls."""

    history: History
    journal: Journal
    writes: list[Write]


class RecordingClient(StoreClient):
    """A client that notes its reads and writes of keys. `delete` is a `delete_range`."""

    def __init__(self, name: str, recording: Recording, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._name = name
        self._recording = recording

    async def _record[T](self, method: Callable[..., Awaitable[T]], *arguments: Any, **options: Any) -> T:
        kind = method.__name__
        as_sent = unpack(pack(arguments))  # the caller may change its lists later
        began = self._env.clock.monotonic()
        is_answered = False
        try:
            result = await self._recording.history.record(self._name, kind, method, *as_sent, **options)
        except CERTAIN:
            is_answered = True
            raise
        else:
            is_answered = True
            return result
        finally:
            if kind not in READS:
                self._recording.writes.append(Write(began, self._env.clock.monotonic(), is_answered))

    async def get(self, key: bytes, **options: Any) -> GetReply:
        return await self._record(super().get, key, **options)

    async def range(self, start: bytes, end: bytes | None, **options: Any) -> RangeReply:
        return await self._record(super().range, start, end, **options)

    async def revision(self) -> int:
        return await self._record(super().revision)

    async def put(self, key: bytes, value: bytes, **options: Any) -> WriteReply:
        return await self._record(super().put, key, value, **options)

    async def delete_range(self, start: bytes, end: bytes | None, **options: Any) -> DeleteReply:
        return await self._record(super().delete_range, start, end, **options)

    async def cas(self, key: bytes, expected_mod_revision: int, value: bytes, **options: Any) -> CasReply:
        return await self._record(super().cas, key, expected_mod_revision, value, **options)

    async def cad(self, key: bytes, expected_mod_revision: int) -> CasReply:
        return await self._record(super().cad, key, expected_mod_revision)

    async def txn(self, compare: Sequence[Any], success: Sequence[Any], failure: Sequence[Any] = ()) -> TxnReply:
        return await self._record(super().txn, compare, success, failure)

    async def compact(self, revision: int) -> int:
        await self._recording.journal.reach(min(revision, await super().revision()))  # or it could miss changes
        return await super().compact(revision)
