"""The pods of this node: one worker each, fed by the API's view of what is bound here.

Pods are identified by uid, never by name. At the start the checkpoints come first, so that running pods are adopted
and served even while the API is down. But a checkpoint does not prove that its pod still exists, so only static pods
are acted on before the informer's first list. That list is a consistent read, and pods that it lacks are terminated.

Irreversible: a pod is killed if a list lacks its uid, or the watch has its deletion. Before the list, a shutdown ends
only pods in which something runs. A pod is refused, or others preempted for it, once all adopted pods are reported, and
after a GET of the Node if the Node decides. A failed GET is repeated.
"""

import asyncio
import gc
from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NoReturn

import structlog

from kclient.errors import ClientError
from kclient.informer import Informer
from kcore.ages import next_step_s
from kcore.backoff import Backoff
from kcore.contracts.components import package_behind
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, annotations_of, deleting, is_pod_finished, key_of, status_of, uid_of
from kcore.tasks import start
from knode.pods.admission import PREEMPTED, PREFIX, Judgement, cannot_preempt, judge_admission, victims
from knode.pods.checkpoint import Checkpoint
from knode.pods.host import NodeServices
from knode.pods.model import PodFailure
from knode.pods.resize import objection
from knode.pods.resources import priority
from knode.pods.salvage import Salvage
from knode.pods.state import PodState
from knode.pods.static.manifest import MIRROR, is_mirror, is_static
from knode.pods.static.mirrors import Mirrors
from knode.pods.static_pods import StaticPods
from knode.pods.statuses import StatusQueue
from knode.pods.worker import PodWorker
from knode.pods.workers import Workers

log = structlog.get_logger('knode.pods')

COLLECT_AFTER = 50
"""The number of removed pods after which Python's garbage collector runs.

A worker and its parts form reference cycles, and Python would collect them only once in millions of objects, keeping
hundreds of pods in memory.
"""
SHUT = PodFailure('NodeShutdown', 'Pod was rejected as the node is shutting down.')


class PodManager:
    """Admits the pods that are bound to this node, and runs a worker for each."""

    def __init__(
        self,
        host: NodeServices,
        informer: Informer,
        statuses: StatusQueue,
        mirrors: Mirrors,
        *,
        workers: Workers,
        refusal: Callable[[Obj], PodFailure | None],
        shows_components: bool = False,
    ) -> None:
        """refusal: returns why the node, in its present condition, does not admit a pod.

        shows_components: `ComponentPods` reports the pods that stand for a component, so they get no worker.
        """
        self._shows_components = shows_components
        self._host = host
        self._informer = informer
        self._statuses = statuses
        self._mirrors = mirrors
        self._workers = workers
        self._refusal = refusal
        self.static = StaticPods(workers, mirrors, self._admit)
        self._salvage = Salvage(host)
        self._closing = False
        """Whether the node is shutting down, and so refuses newly bound pods."""
        self._group: asyncio.TaskGroup | None = None
        self._adopted = self._workers.adopted
        self._old: list[PodWorker] = []
        self._gone = 0
        self._awaiting: set[str] = set()
        """The uids of the pods whose admission waits: for confirmed facts, or for the preemption of other pods."""

    async def run(self) -> NoReturn:
        """Adopt the previous agent's pods, then follow the API. Cancelling leaves the pods running."""
        async with asyncio.TaskGroup() as group:
            self._group = group
            self._host.release.on_change(self._wake_all)
            start(group, 'clock', self._follow_clock())
            for checkpoint in await self._salvage.load():
                self._host.addresses.adopt(checkpoint.uid, checkpoint.address)
                self._old.append(self._begin(checkpoint, adopted=True))
            self._adopted.set()
            self.static.following = not self._closing
            self.static.follow()
            unlisted = sum(worker.state.unlisted for worker in self._old)
            if unlisted:
                log.info('pods are left alone until the API has listed them', pods=unlisted)
            await self._informer.synced()
            self._confirm(self._informer.store.list())
            self._reclaim(self._informer.store.list())
            self._informer.on_change(self._changed)
            # A mirror names a static pod, which only its manifest can claim.
            mirrored = {annotations_of(pod)[MIRROR] for pod in self._informer.store.list() if is_mirror(pod)}
            await self._salvage.remove_unclaimed(but=mirrored)
            await self.static.all_read.wait()
            await self._salvage.remove_unclaimed()
            await asyncio.Event().wait()
        raise AssertionError('workers never end the manager')

    async def _follow_clock(self) -> NoReturn:
        while True:
            step_s = await next_step_s(self._host.env.clock)
            log.warning('the clock has stepped', by_s=round(step_s))
            for worker in self._workers.values():
                worker.after_clock_step()

    def _wake_all(self) -> None:
        for worker in self._workers.values():
            worker.wake()

    def _confirm(self, pods: Iterable[Obj]) -> None:
        """Tell the workers whether the API's first list has their pods."""
        listed = {uid_of(pod): pod for pod in pods}
        for uid, worker in self._workers.items():
            worker.state.unlisted = False
            if uid in listed:
                worker.state.witness(listed[uid])
            elif not is_static(worker.state.pod):
                worker.on_removed_from_api()

    def _reclaim(self, pods: Iterable[Obj]) -> None:
        """Give the pods that were here their directories and addresses back, before any new pod is admitted."""
        for pod in pods:
            uid = pod['metadata']['uid']
            if not (is_mirror(pod) or is_pod_finished(pod) or deleting(pod) or pod['spec'].get('hostNetwork')):
                self._host.addresses.reserve(uid, status_of(pod).get('podIP', ''))
            if uid in self._salvage:
                self._rebuild(pod)

    def _rebuild(self, pod: Obj) -> None:
        checkpoint = self._salvage.rebuild(pod)
        self._host.addresses.adopt(checkpoint.uid, checkpoint.address)
        worker = self._begin(checkpoint, adopted=True)
        worker.state.unlisted = False
        worker.state.unsaved = True
        worker.state.reported = status_of(pod) or None
        self._old.append(worker)

    async def adopted(self) -> None:
        """Return once the API has heard of every pod that an earlier agent left running."""
        await self._adopted.wait()
        for worker in self._old:
            await worker.reporter.begun.wait()
        await self._statuses.sent({w.state.uid for w in self._old})

    def images_in_use(self) -> set[str] | None:
        """The ids of the images in use; None until the pods of the previous agent are recovered."""
        if not self._adopted.is_set() or self._salvage.is_waiting or self._is_taking_over:
            return None
        return self._workers.images_in_use().union(*(worker.image_ids() for worker in self._workers.values()))

    async def terminate(self, failure: PodFailure, phases: Mapping[int, float]) -> None:
        """Terminate every pod and return once the API has each final status.

        phases: the most seconds that pods get, by their minimum priority. The least important pods go first. A pod
        below all of them goes with the first.
        """
        self._closing = True
        self.static.following = False
        living = [w for w in self._workers.values() if not w.state.removed and not w.state.ended]
        # An unlisted pod in which nothing runs may have succeeded, which its worker has not reported yet.
        living = [w for w in living if not w.state.unlisted or w.view().running()]
        limits = sorted(phases)
        for index, least in enumerate(limits):
            part = [w for w in living if max(bisect_right(limits, priority(w.state.pod)) - 1, 0) == index]
            for worker in part:
                grace = float(worker.state.pod['spec'].get('terminationGracePeriodSeconds', 30))
                worker.end(replace(failure, grace_s=min(grace, phases[least])))
            for worker in part:
                await worker.until_ended()
        await self._statuses.sent({w.state.uid for w in living})

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        old, new = (None if o is not None and is_mirror(o) else o for o in (old, new))
        old_uid = old['metadata']['uid'] if old else ''
        new_uid = new['metadata']['uid'] if new else ''
        if old_uid and old_uid != new_uid and old_uid in self._workers:
            assert old is not None
            worker = self._workers[old_uid]
            if old['metadata'].get('deletionTimestamp'):
                worker.update(old)
            worker.on_removed_from_api()
            self._resize_others()
        if new is None:
            return
        known = self._workers.get(new_uid)
        if known is not None:
            known.update(new)
            self._resize(known)
        elif is_pod_finished(new) or (self._shows_components and package_behind(new)):
            if deleting(new):
                self._statuses.finish_unknown(new)
        elif deleting(new):
            self._take(new, None)  # its worker starts nothing, and reports the terminal phase
        else:
            self._admit(new)

    def _admit(self, pod: Obj) -> None:
        if pod['metadata']['uid'] in self._awaiting:
            return
        if pod['metadata']['uid'] in self._salvage:  # a static pod
            self._rebuild(pod)
            return
        found = self._judge(pod, self._host.node())
        is_unfit = found != Judgement() and not self._closing
        if is_unfit and (self._is_taking_over or self._depends_on_node(pod)):
            assert self._group is not None
            self._awaiting.add(uid_of(pod))
            start(self._group, f'admission of {key_of(pod)}', self._reconsider(pod))
        else:
            self._carry_out(pod, found)

    @property
    def _is_taking_over(self) -> bool:
        """Whether a pod of the previous agent may still count against the node, although it has ended or is gone."""
        return not all(worker.reporter.begun.is_set() for worker in self._old)

    def _depends_on_node(self, pod: Obj) -> bool:
        return self._judge(pod, self._host.node()) != self._judge(pod, None)

    async def _reconsider(self, pod: Obj) -> None:
        """Judge a pod again on confirmed facts, because neither a refusal nor a preemption can be undone.

        The watch of the Node can lag behind that of the pods, and so lack the label that the scheduler has seen.
        """
        for worker in self._old:
            await worker.reporter.begun.wait()
        node = None
        backoff = Backoff(0.2, 10.0, self._host.env.rng)
        while self._still_wanted(pod) is not None and self._depends_on_node(pod):
            try:
                node = await self._host.objects.read(NODES, self._host.node_name, '')
                break
            except ClientError as e:
                log.warning('node not read for an admission', object=key_of(pod), err=f'{type(e).__name__}: {e}')
                await asyncio.sleep(backoff.next())
        self._awaiting.discard(uid_of(pod))
        now = self._still_wanted(pod)
        if now is not None:
            self._carry_out(now, self._judge(now, node or self._host.node()))

    def _still_wanted(self, pod: Obj) -> Obj | None:
        """The present version of a pod whose admission has waited; None if it is not to run any more."""
        now = self.static.get(uid_of(pod)) if is_static(pod) else self._informer.store.get(key_of(pod))
        if now is None or uid_of(now) != uid_of(pod) or deleting(now) or is_pod_finished(now):
            return None
        return now

    def _carry_out(self, pod: Obj, found: Judgement) -> None:
        """Admit the pod, refuse it, or preempt others for it."""
        if not found.shortages:
            self._take(pod, found.refusal)
            return
        holders = {uid: w for uid, w in self._workers.items() if _counts(w.state)}
        chosen = victims(pod, [w.state.pod for w in holders.values()], found.shortages)
        if chosen is None:
            self._take(pod, cannot_preempt(found.shortages))
            return
        assert self._group is not None
        self._awaiting.add(pod['metadata']['uid'])
        start(
            self._group,
            f'preemption for {key_of(pod)}',
            self._preempt(pod, [holders[v['metadata']['uid']] for v in chosen], found.shortages[0].name),
        )

    def _judge(self, pod: Obj, node: Obj | None) -> Judgement:
        failure = SHUT if self._closing else self._refusal(pod)
        if failure is not None:
            return Judgement(failure)
        return judge_admission(pod, self._holders(), self._host.allocatable, node, self._host.gates)

    def _holders(self, but: PodState | None = None) -> list[Obj]:
        """The pods that hold resources of the node."""
        return [s.pod for s in self._workers.states() if s is not but and _counts(s)]

    def _resize(self, worker: PodWorker) -> None:
        """Grant the pod's requested resize, or record why it is not granted."""
        state = worker.state
        resizer = worker.resizer
        if not resizer.is_asked:
            return
        pending = objection(state.desired, self._holders(but=state), self._host.allocatable, self._host.node())
        if pending is not None:
            resizer.defer(pending)
        else:
            resizer.grant()
            self._resize_others()

    def _resize_others(self) -> None:
        """Grant the resizes that were waiting for resources to become free."""
        waiting = (w for w in self._workers.values() if w.resizer.pending is not None)
        for worker in sorted(waiting, key=lambda w: w.resizer.rank):
            self._resize(worker)

    def _take(self, pod: Obj, failure: PodFailure | None) -> None:
        worker = self._begin(Checkpoint(pod=pod), adopted=False)
        self._host.metrics.pod_seen(len(pod['spec']['containers']))
        if failure is not None:
            self._host.metrics.pod_rejected(failure.reason)
            worker.refuse(failure)
            self._host.emit(pod, 'Warning', failure.reason, failure.message.removeprefix(PREFIX))

    async def _preempt(self, pod: Obj, chosen: Sequence[PodWorker], lacking: str) -> None:
        """Preempt the chosen pods, then admit the critical pod if it is still wanted. lacking: the scarce resource."""
        uid = pod['metadata']['uid']
        for worker in chosen:
            log.warning('pod preempted', object=worker.state.key, critical=key_of(pod))
            self._host.metrics.preempted(lacking)
            worker.end_with_event(PREEMPTED)
        for worker in chosen:
            await worker.until_ended()
        self._awaiting.discard(uid)
        now = self._still_wanted(pod)
        if now is not None:
            self._admit(now)

    def _begin(self, checkpoint: Checkpoint, *, adopted: bool) -> PodWorker:
        assert self._group is not None
        worker = PodWorker(self._host, checkpoint, self._resize_others, adopted=adopted)
        state = worker.state
        self._workers[state.uid] = worker
        if is_static(state.pod):
            self._mirrors.keep(state.pod)
        start(self._group, f'pod {state.key}', self._work(worker))
        return worker

    async def _work(self, worker: PodWorker) -> None:
        state = worker.state
        try:
            await worker.run()
        except Exception:  # the node's other pods must not pay for it; the pod is taken up again at the next start
            log.exception('pod worker died', object=state.key, uid=state.uid)
        finally:
            self._workers.pop(state.uid, None)
            worker.release()
            if is_static(state.pod):
                self._mirrors.drop(state.pod)
                if worker.is_cleaned_up:
                    self.static.follow()
            elif worker.is_cleaned_up:
                self._take_if_returned(state)
            self._resize_others()
            self._gone += 1
            if self._gone % COLLECT_AFTER == 0:
                gc.collect()

    def _take_if_returned(self, state: PodState) -> None:
        """Begin anew with a pod that has returned while its worker was removing it, because the store went back."""
        listed = self._informer.store.get(state.key)
        if listed is not None and uid_of(listed) == state.uid:
            self._changed(None, listed)


def _counts(state: PodState) -> bool:
    """Whether admission counts a pod's requests and ports.

    A pod that was deleted by force may still run, but the scheduler has already given its room to other pods.
    """
    return state.holds_resources and not state.removed
