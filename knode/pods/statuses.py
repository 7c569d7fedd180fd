"""Sends pod statuses to the API: the latest one of each pod, in order, until the API has it.

A worker never waits for the API; an outage of any length costs one pending status a pod. A finished pod's last status
is followed by its deletion with grace 0 and its uid as precondition. If another writer changes a status (a silent
node's pods are marked unready), it is corrected when the watch shows it. A status that the API refuses is an event,
and is sent again later. Meanwhile the part of it that decides where traffic goes is sent alone.

Irreversible: a terminal phase is reported from the containers' records, after the list of pods, and with the uid as
precondition. A pod is deleted once it has a `deletionTimestamp` and nothing of it runs.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ApiError, ClientError, Conflict, NotFound
from kclient.events import EventRecorder
from kclient.queue import WorkQueue
from kcore.crew import Crew
from kcore.env import Env
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, is_pod_finished, key_of, status_of, uid_of
from kcore.tasks import start_restarting
from knode.pods.metrics import KubeletMetrics
from knode.pods.status import TERMINAL_PHASES, before_the_end, conditions_of_others, obsolete

log = structlog.get_logger('knode.statuses')

SETTLE_S = 0.05
"""How long a starting pod's status is held back. The next status usually replaces it, which saves a write."""
SENDERS = 8
"""The status requests that are in flight at once, unless they hang."""
SENDERS_MAX = 64
REFUSED_PAUSE_S = 30.0
ADDRESSES = ('podIPs', 'hostIPs')
"""The address lists of a pod's status, which a strategic patch would merge instead of replacing them."""
ROUTING = ('conditions', 'podIP', 'podIPs')
"""The status fields from which the endpoints of Services are computed."""


@dataclass(slots=True)
class _Pending:
    pod: Obj
    status: Mapping[str, Any]
    finished: bool
    since: float
    """The monotonic time of the first change that has not reached the API."""
    observed: Obj | None = None
    """The latest watch event that arrived while this status was in flight."""
    interim: Mapping[str, Any] | None = None
    """The status to send before this one, which is terminal. See `before_the_end`."""


@dataclass(frozen=True, slots=True)
class _Reported:
    revision: int
    """The resourceVersion from which on the API has this status."""
    status: Mapping[str, Any]


class StatusQueue:
    """The queue of pod statuses on their way to the API."""

    def __init__(
        self, client: Client, env: Env, metrics: KubeletMetrics | None = None, events: EventRecorder | None = None
    ) -> None:
        self._client = client
        self._env = env
        self._metrics = metrics
        self._events = events
        self._queue: WorkQueue[str] = WorkQueue(env, cap_s=10.0)
        self._pending: dict[str, _Pending] = {}
        self._reported: dict[str, _Reported] = {}
        self._refused: dict[str, _Pending] = {}
        """Statuses that the API has refused, until their next attempt. `sent` does not wait for them."""
        self._progress = asyncio.Event()

    def push(self, pod: Obj, status: Mapping[str, Any], *, finished: bool) -> None:
        uid = pod['metadata']['uid']
        before = self._pending.get(uid)
        since = before.since if before is not None else self._env.clock.monotonic()
        item = self._pending[uid] = _Pending(pod, status, finished or (before is not None and before.finished), since)
        previous = before or self._reported.get(uid)
        if previous is not None and _ends_pod(pod, previous.status, status):
            item.interim = before_the_end(previous.status, status)
        if _is_starting(status) and not item.finished:
            self._queue.add_after(uid, SETTLE_S)
        else:
            self._queue.add(uid)

    def resume(self, pod: Obj, status: Mapping[str, Any]) -> None:
        """Queue the first status of a pod, unless the API has that status already."""
        if _has_status(pod, status):
            self._reported[pod['metadata']['uid']] = _Reported(_revision(pod), status)
        else:
            self.push(pod, status, finished=False)

    def finish_unknown(self, pod: Obj) -> None:
        """Finish the deletion of a pod of which this node has nothing."""
        self.push(pod, {}, finished=True)

    def observe(self, old: Obj | None, new: Obj | None) -> None:
        """Compare a pod from the informer with the status that was reported for it, and forget deleted pods."""
        uid = new['metadata']['uid'] if new is not None else ''
        if old is not None and old['metadata']['uid'] != uid:
            self._reported.pop(old['metadata']['uid'], None)
            self._pending.pop(old['metadata']['uid'], None)
            self._refused.pop(old['metadata']['uid'], None)
            self._progress.set()
        reported = self._reported.get(uid)
        pending = self._pending.get(uid)
        if new is None:
            return
        if pending is not None:
            pending.observed = new
        elif (
            reported is not None
            and _revision(new) >= reported.revision
            and not _ended_by_others(new, reported)
            and not _has_status(new, reported.status)
        ):
            log.info('status was changed by another writer', uid=uid)
            self.push(new, reported.status, finished=False)

    def compare_list(self, pods: Iterable[Obj]) -> None:
        """Compare a new list with the reported statuses, whatever their revisions. The store may have lost writes."""
        for pod in pods:
            reported = self._reported.get(uid_of(pod))
            if reported is not None:
                self._reported[uid_of(pod)] = replace(reported, revision=_revision(pod))
                self.observe(None, pod)

    async def run(self) -> NoReturn:
        async with asyncio.TaskGroup() as group:

            def start_sender(number: int) -> None:
                start_restarting(group, f'status sender {number}', partial(self._send_all, crew), self._env)

            crew = Crew(start_sender, SENDERS_MAX)
            crew.grow_to(SENDERS)
        raise AssertionError('senders never end')

    async def _send_all(self, crew: Crew) -> NoReturn:
        while True:
            uid = await self._queue.get()
            try:
                with crew:
                    await self._send(uid)
            except ClientError as e:
                log.info('status not sent', uid=uid, err=f'{type(e).__name__}: {e}')
                self._queue.add_rate_limited(uid)
            else:
                self._queue.forget(uid)
            finally:
                self._queue.done(uid)

    async def _send(self, uid: str) -> None:
        refused = self._refused.pop(uid, None)
        if refused:
            self._pending.setdefault(uid, refused)
        item = self._pending.get(uid)
        if item is None:
            return
        meta = item.pod['metadata']
        # It is tried only once. A repetition could take back a terminal phase whose answer was lost.
        interim, item.interim = item.interim, None
        if interim and interim != item.status:
            with _unless_refused(item.pod):
                item.pod = await self._patch(item.pod, interim)
        if item.status:
            with _unless_refused(item.pod):
                await self._deliver(uid, item)
        if item.finished:  # also after a refused status: the pod must not stay Terminating
            with _unless_refused(item.pod):
                async with self._noticing_replacement(item.pod):
                    await self._client.delete(PODS, meta['name'], meta['namespace'], grace_period_s=0, uid=uid)
        if self._pending.get(uid) is item:
            del self._pending[uid]
            self._progress.set()
            if item.observed is not None:
                self.observe(None, item.observed)

    async def _deliver(self, uid: str, item: _Pending) -> None:
        try:
            now = await self._patch(item.pod, item.status)
        except ApiError as e:
            if not _is_refusal(e) or uid not in self._pending:
                raise
            log.error('status was refused', object=key_of(item.pod), err=str(e))
            if self._events is not None:
                self._events.event(item.pod, 'Warning', 'FailedStatusUpdate', f"The node's report was refused: {e}")
            self._reported.pop(uid, None)
            self._refused[uid] = item
            self._queue.add_after(uid, REFUSED_PAUSE_S)
            await self._patch(item.pod, {key: item.status[key] for key in ROUTING if key in item.status})
            return
        if uid in self._pending:  # else the pod was deleted meanwhile, and no event would remove the entry
            self._reported[uid] = _Reported(_revision(now), item.status)
        if self._metrics is not None:
            self._metrics.status_sent(self._env.clock.monotonic() - item.since)

    async def _patch(self, pod: Obj, status: Mapping[str, Any]) -> Obj:
        """Store the status, and return the pod as the API then has it.

        A server that hangs can carry out a request long after the client has left it. With the revision as
        precondition, such a request cannot replace a newer status.
        """
        uid = pod['metadata']['uid']
        reported = self._reported.get(uid)
        revision = max(_revision(pod), reported.revision if reported else 0)
        try:
            return await self._patch_if(pod, status, {'uid': uid, 'resourceVersion': str(revision)})
        except Conflict:
            # A kubelet asks only for the uid, so a client that keeps changing the pod cannot hold its status back.
            return await self._patch_if(pod, status, {'uid': uid})

    async def _patch_if(self, pod: Obj, status: Mapping[str, Any], preconditions: Mapping[str, str]) -> Obj:
        meta = pod['metadata']
        patch = {'metadata': preconditions, 'status': _as_patch(pod, status)}
        async with self._noticing_replacement(pod):
            return await self._client.patch(
                PODS, meta['name'], patch, meta['namespace'], kind='strategic', subresource='status'
            )

    @contextlib.asynccontextmanager
    async def _noticing_replacement(self, pod: Obj) -> AsyncIterator[None]:
        """Raises NotFound in place of a refusal if the pod is gone, because another pod may have its name.

        NodeRestriction then refuses the request before its precondition is checked. A node may not get the pod of
        another node, so this lists its own.
        """
        try:
            yield
        except ApiError as e:
            if not _is_refusal(e):
                raise
            meta = pod['metadata']
            selector = f'metadata.name={meta["name"]},spec.nodeName={pod["spec"]["nodeName"]}'
            found = await self._client.list(PODS, meta['namespace'], field_selector=selector, metadata_only=True)
            if meta['uid'] in map(uid_of, found.items):
                raise
            raise NotFound({'code': 404, 'message': 'another pod has its name'}) from e

    async def sent(self, uids: Collection[str]) -> None:
        """Return once the API has the latest status of each of these pods."""
        while any(uid in self._pending for uid in uids):
            self._progress.clear()
            await self._progress.wait()


@contextlib.contextmanager
def _unless_refused(pod: Obj) -> Iterator[None]:
    """Logs the errors that another attempt would not change, and raises the others."""
    try:
        yield
    except (NotFound, Conflict) as e:  # deleted, or another pod has its name
        log.debug('pod is gone from the API', object=key_of(pod), err=str(e))
    except ApiError as e:
        if not _is_refusal(e):
            raise
        log.error('request was refused', object=key_of(pod), err=str(e))


def _is_starting(status: Mapping[str, Any]) -> bool:
    """Whether the status is only a step of the pod's start. A failed init container is more than that."""
    exits = (c['state'].get('terminated') or {} for c in status.get('initContainerStatuses') or ())
    return status.get('phase') == 'Pending' and not any(state.get('exitCode') for state in exits)


def _ends_pod(pod: Obj, previous: Mapping[str, Any], status: Mapping[str, Any]) -> bool:
    """Whether `status` is the first terminal one of a pod that nobody else has ended or deleted."""
    is_first = status.get('phase') in TERMINAL_PHASES and previous.get('phase') in {'Pending', 'Running'}
    return is_first and not deleting(pod) and not is_pod_finished(pod)


def _is_refusal(error: ApiError) -> bool:
    return 400 <= error.code < 500 and error.code != 429 and not isinstance(error, NotFound | Conflict)


def _as_patch(pod: Obj, status: Mapping[str, Any]) -> Mapping[str, Any]:
    """The status as a strategic merge patch that replaces the addresses and deletes the obsolete conditions."""
    patch = {**status, **{key: [*status[key], {'$patch': 'replace'}] for key in ADDRESSES if key in status}}
    ended = obsolete(pod, status)
    if ended:
        patch['conditions'] = [*status.get('conditions', ()), *({'$patch': 'delete', 'type': k} for k in ended)]
    own = status.get('conditions')
    others = conditions_of_others(pod, status)
    if own and others:
        patch['$setElementOrder/conditions'] = [{'type': c['type']} for c in (*others, *own)]
    return patch


def _revision(pod: Obj) -> int:
    return int(pod['metadata'].get('resourceVersion') or 0)


def _ended_by_others(pod: Obj, reported: _Reported) -> bool:
    """Whether another writer has made the pod terminal. Its worker then ends it, and writes the final status."""
    phase = status_of(pod).get('phase')
    return phase in TERMINAL_PHASES and reported.status.get('phase') not in TERMINAL_PHASES


def _has_status(pod: Obj, status: Mapping[str, Any]) -> bool:
    """Whether the API's pod has this status, whatever else others have added to it."""
    return not obsolete(pod, status) and _holds(status_of(pod), status)


def _holds(found: Any, wanted: Any) -> bool:
    if found == wanted:
        return True
    if found is None:
        return not wanted  # the API leaves out what is empty
    if isinstance(wanted, Mapping):
        return isinstance(found, Mapping) and all(_holds(found.get(k), v) for k, v in wanted.items())
    if not isinstance(wanted, list) or not isinstance(found, list):
        return False
    if wanted and isinstance(wanted[0], Mapping) and 'type' in wanted[0]:  # conditions
        by_type = {c['type']: c for c in found}
        return all(_holds(by_type.get(c['type']), c) for c in wanted)
    return len(found) == len(wanted) and all(map(_holds, found, wanted, strict=False))
