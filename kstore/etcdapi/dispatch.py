"""Passes each call to its handler, after the checks that all methods share.

Source: etcd's server/etcdserver/api/v3rpc/interceptor.go and grpc.go.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from types import CoroutineType
from typing import Any

from google.protobuf.message import DecodeError

from kcore.etcd import errors
from kcore.etcd.methods import METHODS, Method
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kstore.etcdapi.core import EtcdApi, Handler, reply
from kstore.etcdapi.failures import end_at_stop

ENVELOPE_BYTES = 17
"""What etcd adds to a write before it compares the size with its limit."""
EARLY_BYTES_MAX = 1024 * 1024
"""The most bytes that a stream may send while its token waits for the member to catch up."""
EARLY_MESSAGE_BYTES = 64
"""The overhead with which each waiting message counts against EARLY_BYTES_MAX."""
LEADERLESS_S = 3.0
"""Streams that ask for a leader are ended, and refused, when the member has not followed one for this long.

Until then they are admitted. Clients resume their watches just when a member has died or started, and kube-apiserver
lists everything again if one is refused. At such moments etcd still names the old leader, or does not serve yet.
"""
ELECTION_S = 1.0
"""For this long after a new term has begun, single calls that ask for a leader wait for it, and are not refused.

So a handover fails none. A member that is cut off begins no term, because its pre-vote fails.
"""
_ENDLESS = frozenset({'Watch/Watch', 'Election/Observe'})
_WRITES = frozenset({'KV/Put', 'KV/DeleteRange', 'KV/Txn'})
_OF_LEARNERS = frozenset({'KV/Range', 'Maintenance/Status', 'Maintenance/Snapshot'})
_OF_CORRUPT = ('Maintenance/', 'Cluster/', 'Auth/Authenticate')
"""The methods that a corrupt member still serves, so that it can be examined and replaced."""


@dataclass(slots=True)
class Route:
    """A method with its handler, and the counts of its calls."""

    method: Method
    handler: Handler
    started: int = 0
    endings: defaultdict[Code, int] = field(default_factory=lambda: defaultdict(int))


class Dispatcher:
    def __init__(self, api: EtcdApi, handlers: Mapping[str, Handler]) -> None:
        self._api = api
        self._member = api.member
        self._node = api.member.node
        self.routes = {METHODS[name].path: Route(METHODS[name], handler) for name, handler in handlers.items()}
        self._write_bytes_max = api.member.config.max_request_bytes - ENVELOPE_BYTES
        self._led: dict[Call, None] = {}
        """The open streams whose clients require the member to have a leader."""
        self._leaderless: asyncio.TimerHandle | None = None
        self._admits_led = True
        self._term = self._node.term
        self._election_ends_at = 0.0
        self._node.on_leader_change(self._leader_changed)
        self._member.troubles.listeners.append(self._hindrance_changed)
        self._hindrance_changed(self._member.troubles.hindrance)

    def watch_figures(self) -> tuple[int, int]:
        """The number of open watch streams, and of watchers that read history."""
        route = self.routes[METHODS['Watch/Watch'].path]
        return route.started - sum(route.endings.values()), self._api.slow_watchers()

    def serve(self, path: bytes, call: Call) -> None:
        """Check a call, and pass it to the handler of its method. Raises GrpcError."""
        route = self.routes.get(path)
        if route is None:
            raise self._unknown(path)
        route.started += 1
        call.endings = route.endings
        self._admit(route.method, call)
        if self._api.callers.is_ahead(call):
            self._bind_when_caught_up(route.method, route.handler, call)
        else:
            self._bind(route.method, route.handler, call)

    def _bind_when_caught_up(self, method: Method, handler: Handler, call: Call) -> None:
        """Keep the call's messages until this member knows the accounts for which its token was issued."""
        early: list[bytes] = []
        size = 0
        half_closed = False

        def keep(message: bytes) -> None:
            nonlocal size
            early.append(message)
            size += len(message) + EARLY_MESSAGE_BYTES
            if size > EARLY_BYTES_MAX and len(early) > 1:
                raise errors.REQUEST_TOO_MANY_REQUESTS()

        def half_close() -> None:
            nonlocal half_closed
            half_closed = True

        def resume(error: Exception | None) -> None:
            if error is not None or call.is_closed:
                call.end(error)
                return
            self._bind(method, handler, call)
            for message in early:
                call.on_message(message)
            if half_closed:
                call.on_half_close()

        call.streams_requests = method.streams_requests
        call.on_message = keep
        call.on_half_close = half_close
        self._member.barrier.read(partial(call.run, resume))

    def _bind(self, method: Method, handler: Handler, call: Call) -> None:
        if method.streams_requests:
            call.streams_requests = True
            take = handler(call)
            call.on_message = lambda message: take(_decode(method, message))
        else:
            call.on_message = partial(self._handle, method, handler, call)
        if method.streams_responses and method.name in _ENDLESS:
            end_at_stop(call)

    @staticmethod
    def labels(name: str) -> tuple[str, ...]:
        """A method's type, service and name in the metrics."""
        method = METHODS[name]
        if method.streams_requests:
            kind = 'bidi_stream'
        elif method.streams_responses:
            kind = 'server_stream'
        else:
            kind = 'unary'
        return kind, *method.path[1:].decode().split('/')

    def _admit(self, method: Method, call: Call) -> None:
        if self._node.is_learner and method.name not in _OF_LEARNERS:
            raise errors.NOT_SUPPORTED_FOR_LEARNER()
        if self._member.verifier.corrupt and not method.name.startswith(_OF_CORRUPT):
            raise errors.CORRUPT()
        if call.metadata.get(b'hasleader') == b'true':
            is_led = self._admits_led if method.streams_responses else self._expects_leader()
            if not is_led:
                raise errors.NO_LEADER()
            if method.streams_responses:
                self._led[call] = None
                call.when_closed(partial(self._led.pop, call))

    def _handle(self, method: Method, handler: Handler, call: Call, message: bytes) -> None:
        if len(message) > self._write_bytes_max and method.name in _WRITES:
            raise errors.REQUEST_TOO_LARGE()
        result = handler(call, _decode(method, message))
        if result is None:
            return
        if isinstance(result, CoroutineType):
            self._api.serve(call, result)
        else:
            reply(call, result)

    def _expects_leader(self) -> bool:
        if self._node.leader_id:
            return not self._node.is_cut_off
        return self._api.env.clock.monotonic() < self._election_ends_at

    def _leader_changed(self, leader: int, term: int) -> None:
        if leader:
            self._election_ends_at = 0.0
        elif term > self._term:
            self._election_ends_at = self._api.env.clock.monotonic() + ELECTION_S
        self._term = term

    def _hindrance_changed(self, hindrance: str) -> None:
        if not hindrance and self._leaderless is not None:
            self._leaderless.cancel()
            self._leaderless = None
            self._admits_led = True
        elif hindrance and self._leaderless is None:
            self._leaderless = asyncio.get_running_loop().call_later(LEADERLESS_S, self._end_led)

    def _end_led(self) -> None:
        self._admits_led = False
        for call in tuple(self._led):
            call.end(errors.NO_LEADER())

    def _unknown(self, path: bytes) -> GrpcError:
        service, _, name = path[1:200].decode(errors='replace').rpartition('/')
        is_known = any(known.startswith(f'/{service}/'.encode()) for known in self.routes)
        text = f'unknown method {name} for service {service}' if is_known else f'unknown service {service}'
        return GrpcError(Code.UNIMPLEMENTED, text)


def _decode(method: Method, message: bytes) -> Any:
    try:
        return method.request.FromString(message)
    except DecodeError as e:
        raise GrpcError(Code.INTERNAL, f'grpc: error unmarshalling request: {e}') from None
