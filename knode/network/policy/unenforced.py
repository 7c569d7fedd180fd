"""Reports the pods that a NetworkPolicy selects and that it cannot restrict: an event and a condition on the pod."""

import asyncio
import contextlib
from typing import NoReturn

from kclient.api import Client
from kclient.errors import Conflict, NotFound
from kclient.events import EventRecorder
from kclient.informer import Informer
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.contracts.peers import NOT_ENFORCED, OWN_NETWORK, selector_of
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, get_condition, labels_of, name_of, namespace_of, status_of
from knode.network.policy.enforcer import NAMESPACE_INDEX
from knode.network.policy.pods import LocalPod, LocalPods

PAUSE_S = 0.1
SHARED = "it shares the machine's network"
OLD_TRACER = 'it still has the tracer of an earlier release; replace the pod'


class UnenforcedPolicyWarner:
    """Warns about this node's pods for which NetworkPolicies have no effect."""

    def __init__(
        self,
        client: Client,
        events: EventRecorder,
        workers: LocalPods,
        *,
        gaps: GapRecorder,
        policies: Informer,
        pods: Informer,
        traced: bool = False,
    ) -> None:
        """The informer `policies` must be indexed by NAMESPACE_INDEX. traced: the node traces its pods."""
        self._traced = traced
        self._gaps = gaps
        self._client = client
        self._events = events
        self._states = workers.states
        self._policies = policies.store
        self._pods = pods.store
        self._wake = asyncio.Event()
        for informer in (policies, pods):
            informer.on_change(lambda old, new: self._wake.set() if self._policies else None)

    async def run(self) -> NoReturn:
        while True:
            self._wake.clear()
            for state in self._unrestricted():
                pod = None if state.removed else self._pods.get(state.key)
                if pod is not None:
                    with contextlib.suppress(Conflict, NotFound):  # that change causes another round
                        await self._report(pod, SHARED if state.shares_network else OLD_TRACER)
            await asyncio.sleep(PAUSE_S)
            await self._wake.wait()

    def _unrestricted(self) -> list[LocalPod]:
        return [s for s in self._states() if s.shares_network or (self._traced and s.predates_traced_policies)]

    async def _report(self, pod: Obj, why: str) -> None:
        policies = self._policies.by_index(NAMESPACE_INDEX, namespace_of(pod))
        if not any(selector_of(policy).matches(labels_of(pod)) for policy in policies):
            return
        if not pod['spec'].get('hostNetwork'):  # Kubernetes does not restrict such a pod either
            self._gaps.record(Gap.NETWORK_POLICIES, pod)
        if get_condition(pod, OWN_NETWORK):
            return
        text = f'NetworkPolicies are not enforced for this pod: {why}'
        condition = {'type': OWN_NETWORK, 'status': 'False', 'reason': NOT_ENFORCED, 'message': text}
        change = {
            'metadata': {'resourceVersion': pod['metadata']['resourceVersion']},
            'status': {'conditions': [*(status_of(pod).get('conditions') or ()), condition]},
        }
        pod = await self._client.patch(PODS, name_of(pod), change, namespace_of(pod), subresource='status')
        self._events.event(pod, 'Warning', NOT_ENFORCED, text)
