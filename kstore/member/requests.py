"""The requests of clients: one handler per operation checks the arguments and passes the request on."""

import reprlib
from collections.abc import Callable, Container
from dataclasses import dataclass
from functools import partial
from typing import Any

from kstore.command import COMMAND_BYTES_MAX, too_large
from kstore.errors import BadRequest, StoreError
from kstore.member.access import Access
from kstore.member.backups import Backups
from kstore.member.barrier import ReadBarrier
from kstore.member.connection import Connection
from kstore.member.ranges import RangeReads
from kstore.member.router import Router
from kstore.member.upkeep import Flusher
from kstore.member.usage import DEPTH_MAX, Usage, Use
from kstore.member.verify import Hasher, Verifier
from kstore.model import RangeFlag, RangeQuery
from kstore.mvcc import operations
from kstore.mvcc.encoding import Scope
from kstore.mvcc.store import Store
from kstore.mvcc.watch import WatchHub
from kstore.wire import WRITE, Op, failure, pack, success


@dataclass(frozen=True, slots=True, kw_only=True)
class Requests:
    """The handlers, and the parts of the member that they use."""

    store: Store
    access: Access
    ranges: RangeReads
    hub: WatchHub
    router: Router
    barrier: ReadBarrier
    verifier: Verifier
    hasher: Hasher
    backups: Backups
    usage: Usage
    flusher: Flusher
    status: Callable[[], dict[str, Any]]
    following: Callable[[], bool]
    """Whether another member is known to lead."""

    def dispatch(self, connection: Connection, request: list[Any]) -> None:
        """Dispatch `[id, op, ...]`; each operation answers through `connection.answer`.

        A handler must refuse arguments of any type with a StoreError. Every other exception is a bug, and closes the
        connection: a refusal would tell the client that its write was not applied.
        """
        number, op, *arguments = request
        if type(op) is not int or op not in _HANDLERS:
            raise BadRequest(f'unknown operation {reprlib.repr(op)}')
        self.verifier.guard(op)
        if op not in _UNCHECKED:
            self.access.check(connection)
        handler, argument_counts = _HANDLERS[op]
        if len(arguments) not in argument_counts:
            raise BadRequest(f'malformed request: {Op(op).name} does not take {len(arguments)} arguments')
        handler(self, connection, number, *arguments)

    def dispatch_status(self, connection: Connection, request: list[Any]) -> None:
        """Serve a request at a peer URL, where a joining member asks for the status."""
        if request[1] != Op.STATUS:
            raise BadRequest('this is a peer URL; clients use one of --listen-client-urls')
        self.dispatch(connection, request)

    def write(self, connection: Connection, number: int, command: Any, guard: Any = None) -> None:
        if type(command) is not bytes or not (guard is None or type(guard) is bytes):
            raise BadRequest('a command and its guard must be bytes')
        if len(command) > COMMAND_BYTES_MAX:
            raise too_large(command)
        command = self.access.stamped(connection, command)
        gave_up = partial(connection.has_given_up, number)
        self.router.submit(WRITE, command, partial(connection.answer, number), guard, gave_up, client=connection)

    def _submit(self, connection: Connection, number: int, op: Op, body: Any) -> None:
        gave_up = partial(connection.has_given_up, number)
        self.router.submit(op, body, partial(connection.answer, number), None, gave_up, client=connection)

    def _cancel(self, connection: Connection, number: int, request: Any) -> None:
        connection.cancelled.add(operations.check_int(request, 'request'))
        connection.answer(number, success(pack(None)))

    def _range(self, connection: Connection, number: int, *raw: Any) -> None:
        query = operations.parse_range(raw)

        def ready(error: StoreError | None) -> None:
            if error is None:
                self.ranges.serve(connection, number, query)
            else:
                connection.answer(number, failure(error))

        if query.flags & int(RangeFlag.SERIALIZABLE):
            ready(None)
        else:
            self.barrier.read(ready)

    def _keepalive(self, connection: Connection, number: int, lease_id: Any) -> None:
        self._submit(connection, number, Op.KEEPALIVE, operations.check_lease(lease_id))

    def _lease_ttl(self, connection: Connection, number: int, lease_id: Any) -> None:
        self._submit(connection, number, Op.LEASE_TTL, operations.check_lease(lease_id))

    def _leases(self, connection: Connection, number: int) -> None:
        self._after_read(connection, number, lambda: pack([lease.id for lease in self.store.leases.all()]))

    def _revision(self, connection: Connection, number: int) -> None:
        self._after_read(connection, number, lambda: pack(self.store.revision))

    def _after_read(self, connection: Connection, number: int, body: Callable[[], bytes]) -> None:
        def ready(error: StoreError | None) -> None:
            try:
                self.access.check(connection)
            except StoreError as e:
                error = e
            connection.answer(number, success(body()) if error is None else failure(error))

        self.barrier.read(ready)

    def _watch(self, connection: Connection, number: int, *arguments: Any) -> None:
        watch_id, key, end, start, flags = arguments
        _check_watch_id(watch_id)
        scope = Scope(operations.check_key(key), operations.check_end(end), operations.check_int(flags, 'flags'))
        operations.check_int(start, 'revision')
        requested = connection.watches.requested
        requested.add(watch_id)

        def begin(_: StoreError | None) -> None:  # without a leader, the local revision is the best there is
            try:
                if watch_id not in requested:
                    raise BadRequest('the watch was ended before it began')
                requested.remove(watch_id)
                self.access.check(connection)
                result = success(pack(connection.watch(watch_id, scope, start)))
            except StoreError as e:
                result = failure(e)
            connection.answer(number, result)

        if not start and self.following():
            self.barrier.read(begin)  # a follower lags, and would report earlier writes as new
        else:
            begin(None)

    def _unwatch(self, connection: Connection, number: int, watch_id: Any) -> None:
        connection.watches.remove(_check_watch_id(watch_id))
        connection.answer(number, success(pack(None)))

    def _ask_progress(self, connection: Connection, number: int, watch_id: Any) -> None:
        connection.watches.progress(_check_watch_id(watch_id))
        connection.answer(number, success(pack(self.hub.published)))

    def _admin(self, connection: Connection, number: int, *request: Any) -> None:
        if not isinstance(request[0], str):
            raise BadRequest('an administrative request is a word and its arguments')
        self._submit(connection, number, Op.ADMIN, list(request))

    def _snapshot(self, connection: Connection, number: int, chunk: Any) -> None:
        self.backups.serve(connection, number, chunk)

    def _hash(self, connection: Connection, number: int, revision: Any) -> None:
        self.hasher.compute(operations.check_int(revision, 'revision'), partial(connection.answer, number))

    def _usage(self, connection: Connection, number: int, prefix: Any, depth: Any) -> None:
        if type(prefix) is not bytes or not 0 < operations.check_int(depth, 'depth') <= DEPTH_MAX:
            raise BadRequest(f'usage wants a prefix in bytes, and a depth of 1 to {DEPTH_MAX}')

        def respond(found: list[Use] | StoreError) -> None:
            connection.answer(number, failure(found) if isinstance(found, StoreError) else success(pack(found)))

        self.usage.serve(prefix, depth, respond)

    def _defrag(self, connection: Connection, number: int) -> None:
        self.flusher.defragment(partial(connection.answer, number))

    def _status(self, connection: Connection, number: int) -> None:
        connection.answer(number, success(pack(self.status())))


def _check_watch_id(value: object) -> int:
    """Return `value` if it is an integer, and raise BadRequest otherwise."""
    if type(value) is not int:
        raise BadRequest('a watch id must be an integer')
    return value


_UNCHECKED = frozenset({Op.RANGE, Op.STATUS, Op.PROGRESS, Op.UNWATCH})
"""The operations without an access check at dispatch.

A range is checked when it is read. A client needs the others to find the leader and to keep its connection.
"""
_HANDLERS: dict[int, tuple[Callable[..., None], Container[int]]] = {
    Op.RANGE: (Requests._range, range(1, len(RangeQuery._fields) + 1)),
    Op.WRITE: (Requests.write, {1, 2}),
    Op.WATCH: (Requests._watch, {5}),
    Op.UNWATCH: (Requests._unwatch, {1}),
    Op.KEEPALIVE: (Requests._keepalive, {1}),
    Op.LEASE_TTL: (Requests._lease_ttl, {1}),
    Op.LEASES: (Requests._leases, {0}),
    Op.STATUS: (Requests._status, {0}),
    Op.REVISION: (Requests._revision, {0}),
    Op.PROGRESS: (Requests._ask_progress, {1}),
    Op.ADMIN: (Requests._admin, {2, 3}),
    Op.SNAPSHOT: (Requests._snapshot, {1}),
    Op.HASH: (Requests._hash, {1}),
    Op.DEFRAG: (Requests._defrag, {0}),
    Op.USAGE: (Requests._usage, {2}),
    Op.CANCEL: (Requests._cancel, {1}),
}
"""The handler of each operation, and the numbers of arguments that it takes."""
