"""Hand-made Nodes, and a script in the place of their kubelets.

A pod's image says what becomes of it:

| image | the pod |
|---|---|
| `unready` | runs and is never ready |
| `exit:3` | ends with this code; `exit:0,1,run` gives each completion index its own outcome |
| `lingering` | runs, and never finishes terminating |
| any other | runs and is ready |
"""

import asyncio
import contextlib
import itertools
from typing import NoReturn

from kclient.api import Client
from kclient.errors import Conflict, NotFound, Unavailable
from kclient.informer import Informer
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.meta.objects import Obj, annotations_of, deleting, is_pod_finished, key_of, name_of, namespace_of, uid_of
from kcore.meta.times import format_micro, format_time

HOST = 'kubernetes.io/hostname'
ZONE = 'topology.kubernetes.io/zone'
HEARTBEAT_S = 3.0
LEASE_NAMESPACE = 'kube-node-lease'


class Kubelet:
    def __init__(self, client: Client) -> None:
        self._client = client
        self._changed: asyncio.Queue[Obj] = asyncio.Queue()
        self._serials = itertools.count(1)
        self.alive: set[str] = set()
        """Nodes that send heartbeats and run their pods."""

    def now(self) -> str:
        return format_time(self._client.env.clock.wall())

    async def register(self, name: str, zone: str) -> None:
        capacity = {'cpu': '4', 'memory': '8Gi', 'pods': '500'}
        status = {'capacity': capacity, 'allocatable': capacity, 'conditions': [self.condition('Ready', 'True')]}
        meta = {'name': name, 'labels': {HOST: name, ZONE: zone, 'kubernetes.io/os': 'linux'}}
        meta['annotations'] = {'volumes.kubernetes.io/controller-managed-attach-detach': 'true'}
        network = {'podCIDR': f'10.200.{next(self._serials) % 256}.0/24'}
        await self._client.create(NODES, {'metadata': meta, 'spec': network, 'status': status})
        await self._client.create(LEASES, {'metadata': {'name': name, 'namespace': LEASE_NAMESPACE}, **self._renewal()})
        self.alive.add(name)

    def condition(self, kind: str, status: str) -> Obj:
        return {'type': kind, 'status': status, 'lastHeartbeatTime': self.now(), 'lastTransitionTime': self.now()}

    def _renewal(self) -> Obj:
        return {'spec': {'renewTime': format_micro(self._client.env.clock.wall())}}

    async def beat(self) -> NoReturn:
        while True:
            for name in sorted(self.alive):
                with contextlib.suppress(Unavailable):  # on a busy machine; the grace period covers several beats
                    await self._client.patch(LEASES, name, self._renewal(), LEASE_NAMESPACE)
            await asyncio.sleep(HEARTBEAT_S)

    async def serve(self, pods: Informer) -> NoReturn:
        pods.on_change(lambda _, new: self._changed.put_nowait(new) if new else None)
        while True:
            pod = await self._changed.get()
            if pods.store.get(key_of(pod)) is pod and pod['spec'].get('nodeName') in self.alive:
                with contextlib.suppress(Conflict, NotFound):  # the newer version is in the queue
                    await self._step(pod)

    async def _step(self, pod: Obj) -> None:
        image = pod['spec']['containers'][0]['image']
        if deleting(pod) and image != 'lingering':
            if pod['metadata'].get('finalizers') and not is_pod_finished(pod):
                await self.report(pod, exit_code=137, pinned=True)
            elif pod['metadata'].get('deletionGracePeriodSeconds'):
                await self._client.delete(PODS, name_of(pod), namespace_of(pod), grace_period_s=0, uid=uid_of(pod))
        elif pod['status']['phase'] == 'Pending':
            outcomes = image.removeprefix('exit:').split(',')
            outcome = outcomes[
                int(annotations_of(pod).get('batch.kubernetes.io/job-completion-index', 0)) % len(outcomes)
            ]
            code = int(outcome) if outcome.isdigit() else None
            await self.report(pod, ready=image != 'unready', exit_code=code, pinned=True)

    async def report(
        self, pod: Obj, *, ready: bool = True, exit_code: int | None = None, restarts: int = 0, pinned: bool = False
    ) -> None:
        """Write the status of a pod that runs, or that has ended with `exit_code`."""
        now = self.now()
        ready = ready and exit_code is None
        state: Obj = {'running': {'startedAt': now}}
        if exit_code is not None:
            state = {'terminated': {'exitCode': exit_code, 'startedAt': now, 'finishedAt': now}}
        address = pod['status'].get('podIP') or '10.244.{}.{}'.format(*divmod(next(self._serials), 256))
        container = {'name': 'c', 'image': 'image', 'imageID': '', 'ready': ready, 'restartCount': restarts}
        status = {
            'phase': {None: 'Running', 0: 'Succeeded'}.get(exit_code, 'Failed'),
            'conditions': [{'type': 'Ready', 'status': str(ready), 'lastTransitionTime': now}],
            'containerStatuses': [{**container, 'state': state}],
            'podIP': address,
            'podIPs': [{'ip': address}],
            'startTime': now,
        }
        meta = {'resourceVersion': pod['metadata']['resourceVersion']} if pinned else {}
        change = {'metadata': meta, 'status': status}
        await self._client.patch(PODS, name_of(pod), change, namespace_of(pod), kind='strategic', subresource='status')
