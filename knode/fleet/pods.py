"""Gives each pod on a reachable simulated node a `Life`.

An unreachable node forgets its pods. When it returns, they continue from their status, as after a restart.

Irreversible: a pod is refused after a GET of its Node.
"""

from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ClientError
from kclient.informer import Informer
from kclient.queue import WorkQueue
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.simulation import is_simulated
from kcore.env import Env
from kcore.features.gates import Gates
from kcore.ip import FAMILIES
from kcore.meta.addresses import pod_cidrs
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, deleting, is_pod_finished, key_of, name_of, status_of, uid_of
from knode.fleet.life import Life, Site
from knode.fleet.objects import UNREACHABLE, host_ips, state_of
from knode.fleet.references import References
from knode.node.addresses import AddressPool
from knode.pods.admission import judge_admission
from knode.pods.model import PodFailure
from knode.pods.statuses import StatusQueue

log = structlog.get_logger('knode.fleet')

BY_NODE = 'node'


class _Node:
    def __init__(self, obj: Obj, site: Site, unfit: WorkQueue[str]) -> None:
        self.obj = obj
        self._unfit = unfit
        self._site = site
        self._site.addresses.set_cidr(','.join(pod_cidrs(obj)))
        self._lives: dict[str, Life] = {}

    def put(self, pod: Obj, confirmed: Obj | None = None) -> None:
        """Take a new version of a pod. confirmed: the Node as just read from the API; without it no pod is refused."""
        life = self._lives.get(uid_of(pod))
        if life:
            life.update(pod)
            self._site.statuses.observe(None, pod)
        elif not is_pod_finished(pod):
            refusal = None if _was_admitted(pod) else self._refusal(pod, confirmed or self.obj)
            if refusal and confirmed is None:
                self._unfit.add(key_of(pod))
                return
            life = self._lives[uid_of(pod)] = Life(self._site, pod)
            if refusal:
                life.refuse(refusal)
        elif deleting(pod):
            self._site.statuses.finish_unknown(pod)

    def _refusal(self, pod: Obj, node: Obj) -> PodFailure | None:
        """Why a pod is refused. A critical pod that does not fit is refused too: only the scheduler preempts."""
        others = (other.pod for other in self._lives.values() if other.holds_resources)
        found = judge_admission(pod, others, status_of(node).get('allocatable') or {}, node, self._site.gates)
        return found.refusal or next((shortage.refusal for shortage in found.shortages), None)

    def remove(self, pod: Obj) -> None:
        life = self._lives.pop(uid_of(pod), None)
        if life:
            life.close()

    def close(self) -> None:
        while self._lives:
            self._lives.popitem()[1].close()


def _was_admitted(pod: Obj) -> bool:
    return 'startTime' in status_of(pod)


class Pods:
    """Runs the pods that are bound to a simulator's nodes."""

    def __init__(
        self,
        env: Env,
        nodes: Informer,
        pods: Informer,
        statuses: StatusQueue,
        gates: Gates,
        *,
        gaps: GapRecorder,
        references: References,
    ) -> None:
        self._references = references
        self._env = env
        self._statuses = statuses
        self._pods = pods.store
        self._gates = gates
        self._gaps = gaps
        self._nodes: dict[str, _Node] = {}
        self._unfit: WorkQueue[str] = WorkQueue(env, cap_s=10.0)
        """The keys of the pods that do not fit their cached Node."""
        pods.store.add_indexer(BY_NODE, lambda pod: (pod['spec']['nodeName'],))
        pods.on_change(self._on_pod)
        nodes.on_change(self._on_node)

    def close(self) -> None:
        while self._nodes:
            self._nodes.popitem()[1].close()

    async def confirm_refusals(self, client: Client) -> NoReturn:
        """Judge each unfit pod again by the API's Node. The cache may lack a label that the scheduler has seen."""
        while True:
            key = await self._unfit.get()
            try:
                await self._judge_again(client, key)
            except ClientError as e:
                log.warning('node not read for an admission', object=key, err=f'{type(e).__name__}: {e}')
                self._unfit.add_rate_limited(key)
            else:
                self._unfit.forget(key)
            finally:
                self._unfit.done(key)

    async def _judge_again(self, client: Client, key: str) -> None:
        pod = self._pods.get(key)
        if pod is None or pod['spec']['nodeName'] not in self._nodes:
            return
        confirmed = await client.get(NODES, pod['spec']['nodeName'])
        node = self._nodes.get(name_of(confirmed))
        if node and self._pods.get(key) is pod:  # a later version of the pod has been judged by itself
            node.put(pod, confirmed)

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        name = name_of(new or old or {})
        if new is None or not is_simulated(new) or state_of(new) == UNREACHABLE:
            if name in self._nodes:
                self._nodes.pop(name).close()
        elif name in self._nodes:
            self._nodes[name].obj = new
        else:
            addresses = AddressPool(families=FAMILIES)
            site = Site(self._env, self._statuses, host_ips(new), addresses, self._gaps, self._references, self._gates)
            node = self._nodes[name] = _Node(new, site, self._unfit)
            for pod in sorted(self._pods.by_index(BY_NODE, name), key=_was_admitted, reverse=True):
                node.put(pod)

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        pod = new or old or {}
        node = self._nodes.get(pod['spec']['nodeName'])
        if node:
            (node.put if new else node.remove)(pod)
