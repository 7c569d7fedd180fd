"""etcd's Watch service: the requests of one stream. Source: etcd's server/etcdserver/api/v3rpc/watch.go."""

import asyncio
from functools import partial

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.pacing import start_in_slices
from kcore.steps import Steps
from kstore.errors import Denied
from kstore.etcdapi.core import EtcdApi
from kstore.etcdapi.failures import status_of
from kstore.etcdapi.watchers import Watcher, Watchers
from kstore.model import NO_END, WatchFlag
from kstore.mvcc.watch import WATCH_ROWS

WATCHERS_MAX = 100_000
"""The most watchers on all streams of a member. Each KiB of a watcher's keys counts as one more."""
SMALL_STREAM_WATCHERS = 100
"""A stream with fewer watchers may go a tenth beyond that limit, so that no single client uses it all."""
HELD_BYTES_MAX = 64 * 1024
"""The requests of one stream that may wait for a follower to catch up. More are served at its present revision."""
NO_WATCH = -1
_FILTERS = {pb.WatchCreateRequest.NOPUT: WatchFlag.NO_PUT, pb.WatchCreateRequest.NODELETE: WatchFlag.NO_DELETE}


class WatchCall:
    """One call of Watch, with any number of watchers."""

    def __init__(self, api: EtcdApi, watchers: Watchers, call: Call) -> None:
        self._api = api
        self._member = api.member
        self._hub = api.member.hub
        self._call = call
        self._all = watchers
        self._watchers: dict[int, Watcher] = {}
        self._next_id = 0
        self._held: list[pb.WatchRequest] = []
        self._held_bytes = 0
        self._awaited: set[int] | None = None
        """While a request for progress is unanswered, the watchers that it waits for."""
        self._notified: dict[int, Watcher] = {}
        """The watchers that get progress notifications."""
        self._timer: asyncio.TimerHandle | None = None
        call.when_closed(self._close)

    def take(self, request: pb.WatchRequest) -> None:
        """Serve requests in their order. A watch "from now" waits until a follower has the writes before it."""
        from_now = request.HasField('create_request') and not request.create_request.start_revision
        if not self._held and not (from_now and self._member.node.leader_id not in (0, self._member.config.id)):
            self._serve(request)
            return
        held = self._held
        held.append(request)
        self._held_bytes += 1 + request.ByteSize()
        if self._held_bytes > HELD_BYTES_MAX:
            self._release(held)
        elif len(held) == 1:
            self._member.barrier.read(lambda _: self._call.run(self._release, held))

    def _release(self, held: list[pb.WatchRequest]) -> None:
        if held is self._held and not self._call.is_closed:
            self._held = []
            self._held_bytes = 0
            for request in held:
                self._serve(request)

    def _serve(self, request: pb.WatchRequest) -> None:
        match request.WhichOneof('request_union'):
            case 'create_request':
                self._create(request.create_request)
            case 'cancel_request' if request.cancel_request.watch_id in self._watchers:
                self._cancel(request.cancel_request.watch_id)
            case 'progress_request' if self._awaited is None:
                self._report_progress()

    def _send(self, revision: int = 0, **fields: object) -> None:
        self._call.send(self._api.header_field(revision) + pb.WatchResponse(**fields).SerializeToString())

    # -- watchers ------------------------------------------------------------------------------------------------

    def _create(self, request: pb.WatchCreateRequest) -> None:
        key = request.key or b'\0'
        end = request.range_end or None
        watch_id = request.watch_id
        reason = self._refusal(request, key, end)
        if reason:
            self._send(watch_id=NO_WATCH, created=True, canceled=True, cancel_reason=reason)
            return
        if not watch_id:
            while self._next_id in self._watchers:
                self._next_id += 1
            watch_id = self._next_id
            self._next_id = self._next_id + 1
        flags = sum(_FILTERS.get(one, 0) for one in set(request.filters))
        if request.prev_kv:
            flags += WatchFlag.PREV_KV
        now = self._hub.published
        self._send(now, watch_id=watch_id, created=True)
        watcher = Watcher(
            self._all, self._call, self._all.scope(key, end, flags), request.start_revision or now + 1, watch_id
        )
        watcher.accepts_fragments = request.fragment
        watcher.on_settled = partial(self._settled, watch_id)
        self._watchers[watch_id] = watcher
        if request.progress_notify:
            self._notified[watch_id] = watcher
            self._timer = self._timer or self._later()

    def _refusal(self, request: pb.WatchCreateRequest, key: bytes, end: bytes | None) -> str:
        if request.start_revision < 0:
            return str(errors.COMPACTED())
        try:
            self._member.fsm.auth.check_read(self._api.caller(self._call), key, end)
        except Denied as e:
            status = status_of(e) or errors.PERMISSION_DENIED()
            return f'rpc error: code = {status.code.text} desc = {status}'
        if end is not None and end != NO_END and key >= end:
            return 'mvcc: watcher range is empty'
        if request.watch_id and request.watch_id in self._watchers:
            return 'mvcc: duplicate watch ID provided on the WatchStream'
        spare = WATCHERS_MAX // 10 if len(self._watchers) < SMALL_STREAM_WATCHERS else 0
        if self._all.weight >= WATCHERS_MAX + spare:
            return f'etcdserver: this member has reached its limit of {WATCHERS_MAX} watchers'
        return ''

    def _cancel(self, watch_id: int) -> None:
        """Cancel a watcher, after sending the events from before the request."""
        self._watchers[watch_id].settle()
        self._send(watch_id=watch_id, canceled=True)
        self._remove(watch_id)

    def _settled(self, watch_id: int) -> None:
        compacted = self._watchers[watch_id].compacted
        if compacted:
            response = pb.WatchResponse(header=self._api.header(), watch_id=watch_id, canceled=True)
            response.header.revision = 0
            response.compact_revision = compacted
            self._call.send(response.SerializeToString())
            self._remove(watch_id)
        else:
            self._await_no_more(watch_id)

    def _remove(self, watch_id: int) -> None:
        self._watchers.pop(watch_id).close()
        self._notified.pop(watch_id, None)
        self._await_no_more(watch_id)

    def _close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._notified.clear()
        self._awaited = None
        start_in_slices(self._close_watchers())

    def _close_watchers(self) -> Steps[None]:
        while self._watchers:
            _, watcher = self._watchers.popitem()
            watcher.close()
            yield WATCH_ROWS
        self._all.forget(self._call)

    # -- progress ------------------------------------------------------------------------------------------------

    def _report_progress(self) -> None:
        """Send a progress notification with the revision that all watchers have reached, as soon as none is behind.

        etcd's client resumes after that revision, so none is sent while a watcher's start revision is still higher.
        """
        self._awaited = {watch_id for watch_id, watcher in self._watchers.items() if not watcher.settle()} or None
        now = self._hub.published
        if self._awaited is None and all(watcher.start <= now + 1 for watcher in self._watchers.values()):
            self._send(now, watch_id=NO_WATCH)

    def _await_no_more(self, watch_id: int) -> None:
        if self._awaited is not None:
            self._awaited.discard(watch_id)
            if not self._awaited:
                self._report_progress()

    def _later(self) -> asyncio.TimerHandle:
        return asyncio.get_running_loop().call_later(self._member.config.watch_progress_s, self._end_interval)

    def _end_interval(self) -> None:
        self._timer = self._later() if self._notified else None
        start_in_slices(self._notify())

    def _notify(self) -> Steps[None]:
        """Send the present revision to each watcher that asked for it and had no event in the last interval."""
        for watch_id in tuple(self._notified):
            watcher = self._notified.get(watch_id)
            if watcher is None:  # it was cancelled during a pause
                continue
            now = self._hub.published
            if watcher.settle() and watcher.is_quiet and watcher.start <= now + 1 and self._call.writable:
                self._send(now, watch_id=watch_id)
            watcher.is_quiet = True
            yield WATCH_ROWS
