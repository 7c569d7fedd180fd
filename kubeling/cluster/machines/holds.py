"""Holds back the pods whose volumes a restore has taken from another machine, which may still run them.

A pod that is replaced under its own name, as a StatefulSet's, stays on that machine as terminating, with a finalizer.
The others would be replaced at once, or never, so they become unscheduled and get a scheduling gate. A server releases
both once that machine has stopped the pod, or has been removed.

Irreversible: a pod is released once a read finds its former Node gone, or that node has ended the pod 5 s ago. For a
gated pod, the node must have renewed its Lease 45 s ago.
"""

import contextlib
from collections.abc import Collection
from datetime import datetime, timedelta

from kclient.api import Client
from kclient.confirm import read
from kclient.errors import Conflict, NotFound
from kcore.contracts.machines import HOLD_PREFIX
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.meta.objects import Obj, controller_of, finalizers_of, is_pod_finished, name_of, namespace_of, uid_of
from kcore.meta.times import format_time
from knode.node.keeper import LEASE_NAMESPACE

LABEL = 'kubeling.dev/held-by-restore'
REPLACE_AT_ONCE = frozenset({'ReplicaSet', 'ReplicationController', 'Job'})
"""The controllers that do not wait for a terminating pod."""
STOPPED_S = 5.0
"""The pause after a machine has ended the pod. It may have run a later pod of that name, which gets 2 s to stop."""
LISTED_S = 45.0
"""The pause after a machine has renewed its Lease, in which it lists its pods and stops those that it has lost."""


def can_terminate(pod: Obj) -> bool:
    """Whether a pod's controller creates the next one only after this one is gone."""
    owner = controller_of(pod)
    return bool(pod['spec'].get('nodeName')) and owner is not None and owner.get('kind') not in REPLACE_AT_ONCE


def mark_terminating(pod: Obj, now: datetime) -> None:
    """Make a stored pod one that its node has to stop and then delete."""
    grace_s = pod['spec'].get('terminationGracePeriodSeconds') or 1  # with 0 the API would not wait for the node
    pod['metadata'].setdefault('deletionTimestamp', format_time(now + timedelta(seconds=grace_s)))
    pod['metadata'].setdefault('deletionGracePeriodSeconds', grace_s)


def hold(pod: Obj, machines: Collection[str], now: datetime) -> None:
    """Change a stored pod so that neither it nor its successor starts while one of these machines may run it."""
    meta = pod['metadata']
    meta['labels'] = (meta.get('labels') or {}) | {LABEL: ''}
    names = [HOLD_PREFIX + machine for machine in sorted(machines) if machine not in _awaited(pod)]
    if can_terminate(pod):
        mark_terminating(pod, now)
        meta['finalizers'] = [*finalizers_of(pod), *names]
    else:
        pod['spec'].pop('nodeName', None)
        pod['spec']['schedulingGates'] = [*_gates(pod), *({'name': name} for name in names)]
        pod['status'] = {'phase': 'Pending'}


def _gates(pod: Obj) -> list[Obj]:
    return pod['spec'].get('schedulingGates') or []


def _awaited(pod: Obj) -> list[str]:
    names = (*finalizers_of(pod), *(gate['name'] for gate in _gates(pod)))
    return [name.removeprefix(HOLD_PREFIX) for name in names if name.startswith(HOLD_PREFIX)]


class Releaser:
    """A server's duty to release the held pods."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._is_done = False
        self._first_renewals: dict[str, str] = {}
        """By machine, the time in its Lease when this server first read it."""
        self._seen_at: dict[str, float] = {}
        """By the uid of a pod or the name of a machine, when the first was seen to have ended or the second to run."""

    async def release_due(self) -> None:
        """Release the pods that no other machine can still run. Raises ClientError."""
        if self._is_done:
            return
        pods = (await self._client.list(PODS, label_selector=LABEL)).items
        self._is_done = not pods  # only a restore holds pods, and it does so before this process starts
        for pod in pods:
            if all([await self._has_stopped(pod, machine) for machine in _awaited(pod)]):
                await self._release(pod)

    async def _has_stopped(self, pod: Obj, machine: str) -> bool:
        if await read(self._client, NODES, machine) is None:
            return True
        if pod['spec'].get('nodeName') == machine:
            return is_pod_finished(pod) and self._has_lasted(uid_of(pod), STOPPED_S)
        lease = await read(self._client, LEASES, machine, LEASE_NAMESPACE)
        renewal = lease['spec'].get('renewTime', '') if lease else ''
        has_answered = self._first_renewals.setdefault(machine, renewal) != renewal != ''
        return has_answered and self._has_lasted(machine, LISTED_S)

    def _has_lasted(self, key: str, duration_s: float) -> bool:
        now = self._client.env.clock.monotonic()
        return now - self._seen_at.setdefault(key, now) >= duration_s

    async def _release(self, pod: Obj) -> None:
        metadata = {
            'resourceVersion': pod['metadata']['resourceVersion'],
            'labels': {LABEL: None},
            'finalizers': [name for name in finalizers_of(pod) if not name.startswith(HOLD_PREFIX)] or None,
        }
        gates = [gate for gate in _gates(pod) if not gate['name'].startswith(HOLD_PREFIX)]
        patch = {'metadata': metadata, 'spec': {'schedulingGates': gates or None}}
        with contextlib.suppress(Conflict, NotFound):  # the next pass reads it again
            await self._client.patch(PODS, name_of(pod), patch, namespace_of(pod))
