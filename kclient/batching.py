"""A client that sends concurrent writes of pods and Events in batches (`kcore.contracts.batch`).

The writes that begin in one event-loop iteration form a batch, so none waits for company. Callers notice nothing: each
gets its own result or error as soon as the server has it. Servers other than Kubeling's get only plain requests.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass, replace
from http import HTTPStatus

import aiohttp
import msgpack
import structlog

from kclient import causes
from kclient.api import Client, expect_success
from kclient.errors import ApiError, Timeout, Unavailable, failure, from_body
from kclient.kubeconfig import ClientConfig
from kclient.transport import Answer, Call, HttpTransport, Observer, retry_pause
from kcore import tasks
from kcore.contracts import batch
from kcore.env import Env

log = structlog.get_logger('kclient.batching')

REFUSED_PAUSE_S = 60.0
"""How long only plain requests are sent after a server has refused a batch, as one of an earlier release does."""


class BatchingClient(Client):
    """The client of the components that write many pods. API servers refuse the batches of ordinary users."""

    def __init__(
        self, config: ClientConfig, env: Env, *, user_agent: str, observe: Observer = lambda answer: None
    ) -> None:
        super().__init__(config, env, user_agent=user_agent, observe=observe)
        self._batches = _Batches(self._transport, env, observe)

    async def close(self) -> None:
        await self._batches.close()
        await super().close()

    async def _exchange(self, call: Call) -> bytes:
        if not (self.release.is_kubeling and self._batches.takes(call)):
            return await super()._exchange(call)
        assert call.deadline_s is not None
        now = self.env.clock.monotonic
        deadline = now() + call.deadline_s
        result = await self._batches.send(call, deadline, (self._lane, self._deadline_s))
        if result is not None:
            if result.status < HTTPStatus.BAD_REQUEST:
                return result.body
            pause_s = retry_pause(result.status, result.retry_after, self.env.rng)
            if pause_s is None:
                raise from_body(result.status, result.body, result.retry_after)
            await asyncio.sleep(min(pause_s, deadline - now()))
        left_s = deadline - now()
        if left_s <= 0:
            raise Timeout(failure(504, 'Timeout', f'{call.method} {call.path}: not done within {call.deadline_s:g} s'))
        return await super()._exchange(replace(call, deadline_s=left_s))


@dataclass(frozen=True, slots=True)
class _Write:
    """A write that waits for its batch, or for its result."""

    call: Call
    item: batch.Item
    deadline: float
    """The monotonic time after which the write must not be sent, because its leader may be deposed by then."""
    result: asyncio.Future[batch.Result | None]


_Group = tuple[str, float]
"""The connection pool and the usual time limit, which the writes of a batch have in common."""


class _Batches:
    """Gathers and sends the batches of a client and of its views."""

    def __init__(self, transport: HttpTransport, env: Env, observe: Observer) -> None:
        self._transport = transport
        self._now = env.clock.monotonic
        self._observe = observe
        self._gathered: dict[_Group, list[_Write]] = {}
        self._sending: dict[asyncio.Task[None], list[_Write]] = {}
        self._paused_until = -math.inf

    async def close(self) -> None:
        self._paused_until = math.inf
        await tasks.stop(*self._sending)

    def takes(self, call: Call) -> bool:
        """Whether the request can be an item of a batch."""
        if call.params or call.body is None or len(call.body) > batch.ITEM_BYTES_MAX:
            return False
        return batch.may_contain(call.method, call.path)

    async def send(self, call: Call, deadline: float, group: _Group) -> batch.Result | None:
        """Send a write in the next batch. None means that the caller must send it as a plain request.

        Raises ApiError if the batch fails, and the write may then have happened.
        """
        loop = asyncio.get_running_loop()
        cause = causes.CURRENT.get()
        header = cause.header() if cause is not None else ''
        item = batch.Item(call.method, call.path, call.headers['Content-Type'], header, call.body or b'')
        write = _Write(call, item, deadline, loop.create_future())
        if group not in self._gathered:
            self._gathered[group] = []
            loop.call_soon(self._flush, group)
        self._gathered[group].append(write)
        try:
            return await write.result
        except asyncio.CancelledError:
            self._cancel_abandoned()
            raise

    def _cancel_abandoned(self) -> None:
        """Cancel the batches that no caller waits for. One may be unsent, and its leader about to resign."""
        for task, writes in self._sending.items():
            if all(write.result.done() for write in writes):
                task.cancel()

    def _flush(self, group: _Group) -> None:
        gathered = [write for write in self._gathered.pop(group) if not write.result.cancelled()]
        if len(gathered) == 1 or self._now() < self._paused_until:
            _hand_back(gathered)
            return
        for start in range(0, len(gathered), batch.ITEMS_MAX):
            writes = gathered[start : start + batch.ITEMS_MAX]
            task = tasks.start_detached('batch', self._send_batch(writes))
            self._sending[task] = writes
            task.add_done_callback(self._fail_unanswered)

    def _fail_unanswered(self, task: asyncio.Task[None]) -> None:
        """Give the error that ended a batch to each of its writes without a result."""
        error = None if task.cancelled() else task.exception()
        for write in self._sending.pop(task):
            if not write.result.done():
                text = f'{write.call.method} {write.call.path}: its batch ended without an answer'
                write.result.set_exception(error or Unavailable(failure(503, 'ServiceUnavailable', text)))

    async def _send_batch(self, writes: list[_Write]) -> None:
        """Send one batch, and set the result of each write. Raises ApiError."""
        began = self._now()
        limit_s = min(write.deadline for write in writes) - began
        if limit_s <= 0:
            _hand_back(writes)
            return
        body = msgpack.packb([write.item for write in writes])
        headers = {'Content-Type': batch.MEDIA_TYPE}
        call = Call('POST', batch.PATH, body=body, headers=headers, deadline_s=limit_s, lane=writes[0].call.lane)
        async with await self._transport.send(call) as response:
            if response.status == HTTPStatus.OK:
                await self._receive(response, writes, began, limit_s)
                return
            try:
                await expect_success(response)
            except ApiError as e:
                if response.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                    raise
                log.info('the server takes no batches', err=str(e))
                self._paused_until = self._now() + REFUSED_PAUSE_S
                _hand_back(writes)

    async def _receive(
        self, response: aiohttp.ClientResponse, writes: list[_Write], began: float, limit_s: float
    ) -> None:
        """Hand out the results of a batch as they arrive. Raises Timeout and Unavailable."""
        host = response.url.raw_authority
        unpacker = msgpack.Unpacker()
        try:
            async with asyncio.timeout(began + limit_s - self._now()):
                async for chunk in response.content.iter_any():
                    unpacker.feed(chunk)
                    for result in map(batch.Result._make, unpacker):
                        write = writes[result.position]
                        self._observe(Answer(write.call, host, str(result.status), self._now() - began, 0))
                        if not write.result.done():
                            write.result.set_result(result)
        except TimeoutError:
            raise Timeout(failure(504, 'Timeout', f'no answer from {host} within {limit_s:g} s')) from None
        except (aiohttp.ClientError, ValueError, TypeError, IndexError) as e:
            raise Unavailable(failure(503, 'ServiceUnavailable', f'the answer to a batch is broken: {e!r}')) from e


def _hand_back(writes: list[_Write]) -> None:
    """Let the callers send these writes as plain requests."""
    for write in writes:
        if not write.result.done():
            write.result.set_result(None)
