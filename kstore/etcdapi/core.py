"""The state that all services of etcd's API share: the member, the header of responses, and background tasks."""

import asyncio
from collections.abc import Callable, Coroutine, Hashable, Sequence
from functools import partial
from typing import Any

from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.tasks import start_detached
from kstore.command import Action, Caller
from kstore.etcdapi.callers import Callers
from kstore.etcdapi.proposer import Proposer, Write
from kstore.etcdapi.uses import Uses
from kstore.member.member import Member
from kstore.member.tickets import Respond, answer_of
from kstore.state.auth import ROOT
from kstore.wire import cluster_id

Parts = list[bytes]
"""An encoded message in pieces. Joining those of a million keys would take longer than a heartbeat."""
Handler = Callable[..., Any]
"""Serves a method. A GrpcError or a StoreError that it raises ends the call.

`handler(call, request)` returns the reply: a message, bytes or `Parts`. Or it returns None, and answers later through
the call. A coroutine runs until the call closes; its result is the reply, and None ends a stream of responses.
For a method with a stream of requests, `handler(call)` returns the function that takes each of them.
"""


class EtcdApi:
    """The state that the services of etcd's API share at one member."""

    def __init__(self, member: Member, env: Env) -> None:
        self.member = member
        self.env = env
        self.cluster_id = cluster_id(member.config.cluster)
        self.member_id = member.config.id
        uses = Uses(member, env.clock, partial(self.write, None), self.start)
        self.callers = Callers(member.config, member.fsm, env.clock, uses)
        self.caller = self.callers.of
        self.proposer = Proposer(member, env)
        self.acknowledged = 0
        """The newest revision of an answered write. A follower answers before it has applied the write itself."""
        self.slow_watchers: Callable[[], int] = int
        """Counts the watchers that read history, for the metrics."""
        self.is_closed = False
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._closers: list[Callable[[], object]] = []
        self._header_only = pb.PutResponse(header={'cluster_id': self.cluster_id, 'member_id': self.member_id})
        """A response that `header_field` fills again and again, which is cheaper than making one."""
        self._header = self._header_only.header
        self._last_header = (0, 0), b''
        uses.wake()  # the last run may have left a record

    @property
    def revision(self) -> int:
        """The newest revision that this member has applied, or has named in the response to a write."""
        return max(self.member.store.revision, self.acknowledged)

    def header(self, revision: int = 0) -> pb.ResponseHeader:
        """The header of a response at a revision; by default at the current one."""
        revision = revision or self.revision
        term = self.member.node.term
        return pb.ResponseHeader(
            cluster_id=self.cluster_id, member_id=self.member_id, revision=revision, raft_term=term
        )

    def header_field(self, revision: int = 0) -> bytes:
        """The encoded first field of any response. The encoding of its other fields can be appended."""
        state = revision or self.member.store.revision, self.member.node.term
        if state != self._last_header[0]:
            self._header.revision, self._header.raft_term = state
            self._last_header = state, self._header_only.SerializeToString()
        return self._last_header[1]

    def start(self, name: str, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Start a background task, which is cancelled when the API closes."""
        task = start_detached(name, work)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def serve(self, call: Call, handling: Coroutine[Any, Any, Any]) -> None:
        """Run a coroutine until the call closes. Its result is the reply, and None ends a stream of responses."""
        task = self.start('call', _await(call, handling))
        task.add_done_callback(lambda _: handling.close())  # it may be cancelled before its first step
        call.when_closed(task.cancel)

    async def write(self, call: Call | None, action: Action, *arguments: Any) -> Any:
        """Replicate a command for the client of a call, or else as root, and return its result. Raises StoreError."""
        caller = Caller(ROOT) if call is None else self.caller(call)
        return await self.write_as(caller, action, arguments, client=call and call.client)

    async def write_as(
        self,
        caller: Caller | None,
        action: Action,
        arguments: Sequence[Any],
        *,
        on_settled: Respond | None = None,
        client: Hashable = None,
    ) -> Any:
        """Replicate a user's command, and return its result. Cancelling the task gives it up. Raises StoreError."""
        write = partial(Write, action, arguments, caller=caller, client=client, on_settled=on_settled)
        return await answer_of(lambda respond, gave_up: self.proposer.propose(write(respond, gave_up)))

    def acknowledge(self, revision: int) -> pb.ResponseHeader:
        """Record that a write at this revision is answered, and return the header of its response."""
        self.acknowledged = max(self.acknowledged, revision)
        return self.header(revision)

    async def up_to_date(self) -> None:
        """Wait until this member has applied every write that was acknowledged so far. Raises NoLeader."""
        await self.member.barrier.passed()

    def when_closed(self, callback: Callable[[], object]) -> None:
        self._closers.append(callback)

    def close(self) -> None:
        self.is_closed = True
        for task in self._tasks:
            task.cancel()
        while self._closers:
            self._closers.pop()()


async def _await(call: Call, handling: Coroutine[Any, Any, Any]) -> None:
    try:
        result = await handling
        if result is None:
            call.end()
        else:
            reply(call, result)
    except Exception as e:
        call.end(e)


def has_ended(call: Call) -> bool:
    """The `GaveUp` of a call, for `functools.partial`."""
    return call.is_closed


def reply(call: Call, result: Any) -> None:
    if isinstance(result, list):
        call.reply_parts(result)
    else:
        call.reply(result if isinstance(result, bytes) else result.SerializeToString())
