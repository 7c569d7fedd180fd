"""Carries out the decision that a pod has to wait: its condition, Event and nomination, and the eviction of victims.

Irreversible: a pod is preempted after a read of the preemptor. A victim's priority cannot change, so only its uid must
match.
"""

from collections.abc import Mapping

import structlog

from kclient.api import Client
from kclient.causes import caused_by
from kclient.confirm import read
from kclient.errors import ApiError, NotFound
from kclient.events import EventRecorder
from kcontrol.scheduler.core import Core
from kcontrol.scheduler.failure import Failure
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.reserver import Refused, Reserver
from kcore.contracts.causes import Cause, object_reference
from kcore.env import Env
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, get_condition, key_of, status_of, uid_of
from kcore.meta.times import format_time

log = structlog.get_logger('kcontrol.scheduler')


class Reporter:
    def __init__(
        self, client: Client, env: Env, core: Core, recorders: Mapping[str, EventRecorder], reserver: Reserver
    ) -> None:
        """Set up the reporting of failures. `recorders` has an event recorder for each profile."""
        self._client = client
        self._env = env
        self._core = core
        self._gates = core.cache.gates
        self._recorders = recorders
        self._reserver = reserver

    async def report(self, failure: Failure) -> None:
        """Evict the victims, clear outranked nominations, and say in the pod's status and an Event why it waits."""
        pod = failure.pod
        verdicts = self._core.new_verdicts(pod)
        with caused_by(Cause(controller='scheduler', object=object_reference(PODS, pod.key))):
            for victim in failure.victims:
                await self._evict(victim, pod, failure.nominated)
            if failure.released is not None:
                await self._release(pod, failure.released)
        for other in failure.outranked:
            await self._patch_status(other, {'nominatedNodeName': None})
        self.failed(pod, failure.message)
        patch = self._status_patch(failure)
        if patch or verdicts:  # an empty patch delivers the verdicts alone
            with caused_by(Cause(controller='scheduler', verdicts=verdicts)):
                await self._patch_status(pod, patch)
            log.info('pod unschedulable', object=pod.key, reason=failure.message)

    def failed(self, pod: PodInfo, message: str) -> None:
        self._recorders[pod.scheduler].event(pod.obj, 'Warning', 'FailedScheduling', message, action='Scheduling')

    async def expect(self, pod: PodInfo) -> None:
        """Tell others, such as an autoscaler, the node of a pod whose binding has to wait. Source: KEP-5278."""
        if self._gates.is_enabled('NominatedNodeNameForExpectation'):
            await self._patch_status(pod, {'nominatedNodeName': pod.node})

    async def _release(self, pod: PodInfo, claim: Obj) -> None:
        try:
            await self._reserver.release(pod, claim)
        except (ApiError, Refused) as e:
            log.warning('a claim was not released', object=key_of(claim), err=str(e))
            self._core.retry(pod)

    async def _patch_status(self, pod: PodInfo, patch: Obj) -> None:
        body = {'status': patch, 'metadata': {'uid': pod.uid}}
        try:
            await self._client.patch(PODS, pod.name, body, pod.namespace, kind='strategic', subresource='status')
        except NotFound:
            return
        except ApiError as e:
            self._core.verdicts_lost(pod)
            self._core.retry(pod)
            log.warning('pod status not written', object=pod.key, err=str(e))

    def _status_patch(self, failure: Failure) -> Obj:
        """The patch that reports a failure in the pod's status; empty if the status says it already."""
        pod = failure.pod
        patch: Obj = {}
        known = get_condition(pod.obj, 'PodScheduled') or {}
        if (known.get('status'), known.get('message')) != ('False', failure.message):
            now = format_time(self._env.clock.wall())
            since = (known.get('status') == 'False' and known.get('lastTransitionTime')) or now
            patch['conditions'] = [
                {
                    'type': 'PodScheduled',
                    'status': 'False',
                    'reason': failure.reason,
                    'message': failure.message,
                    'lastProbeTime': None,
                    'lastTransitionTime': since,
                    **self._observed(pod),
                }
            ]
        expected = failure.was_placed and self._gates.is_enabled('NominatedNodeNameForExpectation')
        if expected or failure.nominated != (status_of(pod.obj).get('nominatedNodeName') or ''):
            patch['nominatedNodeName'] = failure.nominated or None
        return patch

    def _observed(self, pod: PodInfo) -> Obj:
        generation = pod.obj['metadata'].get('generation')
        return (
            {'observedGeneration': generation}
            if generation and self._gates.is_enabled('PodObservedGenerationTracking')
            else {}
        )

    async def _evict(self, victim: PodInfo, pod: PodInfo, node: str) -> None:
        condition = {
            'type': 'DisruptionTarget',
            'status': 'True',
            'reason': 'PreemptionByScheduler',
            'message': f'{pod.scheduler}: preempting to accommodate a higher priority pod',
            'lastProbeTime': None,
            'lastTransitionTime': format_time(self._env.clock.wall()),
            **self._observed(victim),
        }
        kinds = [*(c['type'] for c in status_of(victim.obj).get('conditions') or ()), condition['type']]
        order = {'$setElementOrder/conditions': [{'type': kind} for kind in dict.fromkeys(kinds)]}  # the new one last
        status = {'status': {'conditions': [condition], **order}, 'metadata': {'uid': victim.uid}}
        try:
            preemptor = await read(self._client, PODS, pod.name, pod.namespace)
            if preemptor is None or uid_of(preemptor) != pod.uid or deleting(preemptor):
                return  # it needs no room any more
            await self._client.patch(
                PODS, victim.name, status, victim.namespace, kind='strategic', subresource='status'
            )
            await self._client.delete(PODS, victim.name, victim.namespace, uid=victim.uid)
        except NotFound:
            return  # its room is free, which the informer will show
        except ApiError as e:
            log.warning('preemption failed', object=victim.key, err=str(e))
            self._core.retry(pod)
            return
        log.info('pod preempted', object=victim.key, node=node, by=pod.key)
        text = f'Preempted by pod {pod.uid} on node {node}'
        recorder = self._recorders[pod.scheduler]
        recorder.event(victim.obj, 'Normal', 'Preempted', text, action='Preempting', related=pod.obj)
