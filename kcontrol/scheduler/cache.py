"""`Cache`: nodes and their pods, as the informers and the scheduler's assumptions show them.

Plugins read it directly: an attempt is synchronous, so nothing changes during one. A pod whose binding is under way is
*assumed* on its node, so that the next pod sees the room as taken. The assumption ends when the informer shows the
binding, when the binding fails, or when it expires.
"""

from collections import OrderedDict

from kcontrol.scheduler.devices import Devices
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import NodeTable
from kcontrol.scheduler.tally import Tallies
from kcontrol.scheduler.terms import Labels
from kcontrol.scheduler.volumes import Volumes
from kcontrol.scheduler.workloads import Workloads
from kcore.features.gates import DEFAULT, Gates

PodsByNode = dict[str, dict[str, PodInfo]]


class Cache:
    def __init__(self, gates: Gates = DEFAULT) -> None:
        self.gates = gates
        self._table = NodeTable()
        self.nodes = self._table.by_name
        self.pods: dict[str, PodInfo] = {}
        """Placed pods by uid, assumed ones included."""
        self.assumed: set[str] = set()
        self.nominated: PodsByNode = {}
        """The pods that have preempted others and wait for them to leave, by nominated node."""
        self.namespaces: dict[str, Labels] = {}
        self.workloads = Workloads()
        self.volumes = Volumes()
        self.devices = Devices(self._table, gates)
        self.tallies = Tallies(self._table, self.pods, self.namespaces)
        self._deadlines: OrderedDict[str, float] = OrderedDict()
        """The times at which assumed pods expire, earliest first."""
        self._homeless: PodsByNode = {}
        """The pods whose node is not in the cache, by node name."""
        self._nominees: dict[str, PodInfo] = {}

    @property
    def table(self) -> NodeTable:
        """The node table, with all indexes brought up to date."""
        if self._table.marked:
            self._table.refresh()
        return self._table

    def set_node(self, node: NodeInfo) -> None:
        """Add or update a node. `node` comes without pods, and gets those that are placed under its name."""
        old = self.nodes.get(node.name)
        for pod in (old.pods if old else self._homeless.pop(node.name, {})).values():
            node.add(pod)
        self._table.put(node)
        self.devices.forget((node.name,))

    def remove_node(self, node: NodeInfo) -> None:
        """Remove a node. Its pods are kept until another controller deletes them."""
        self._table.remove(node)
        if node.pods:
            self._homeless[node.name] = dict(node.pods)

    def set_namespace(self, name: str, labels: Labels) -> None:
        if labels:
            self.namespaces[name] = labels
        else:
            self.namespaces.pop(name, None)
        self.tallies.namespaces_changed()

    def add(self, pod: PodInfo) -> None:
        assert pod.uid not in self.pods, f'{pod.key} is placed already'
        self.pods[pod.uid] = pod
        self.tallies.count(pod, 1)
        node = self.nodes.get(pod.node)
        if node is None:
            self._homeless.setdefault(pod.node, {})[pod.uid] = pod
        else:
            node.add(pod)
            self._table.marked.add(node.slot)

    def remove(self, uid: str) -> PodInfo | None:
        """Remove a pod, and return it if it was placed or assumed."""
        pod = self.pods.pop(uid, None)
        if pod is None:
            return None
        self._end_assumption(uid)
        self.tallies.count(pod, -1)
        node = self.nodes.get(pod.node)
        if node is None:
            _discard(self._homeless, pod.node, uid)
        else:
            node.remove(pod)
            self._table.marked.add(node.slot)
        return pod

    def confirm(self, pod: PodInfo) -> None:
        """Replace a placed or assumed pod by the informer's version. It must not differ in anything that is counted."""
        self._end_assumption(pod.uid)
        node = self.nodes.get(pod.node)
        self.pods[pod.uid] = (node.pods if node else self._homeless[pod.node])[pod.uid] = pod

    def assume(self, pod: PodInfo) -> None:
        """Count a pod on `pod.node` while its binding is being written."""
        self.add(pod)
        self.assumed.add(pod.uid)

    def confirm_soon(self, uid: str, deadline: float) -> None:
        """Set the deadline by which the informer should show a written binding.

        Deadlines never decrease from call to call.
        """
        if uid in self.assumed:
            self._deadlines.setdefault(uid, deadline)

    def next_expiry(self) -> tuple[str, float] | None:
        """The uid and the deadline of the assumption that lapses first."""
        return next(iter(self._deadlines.items()), None)

    def nominate(self, uid: str, pod: PodInfo | None) -> PodInfo | None:
        """Reserve room for a pod on `pod.nominated`, or with None release it. Returns the pod's previous nomination."""
        old = self._nominees.pop(uid, None)
        if old is not None:
            _discard(self.nominated, old.nominated, uid)
        if pod is not None and pod.nominated:
            self._nominees[uid] = self.nominated.setdefault(pod.nominated, {})[uid] = pod
        return old

    def _end_assumption(self, uid: str) -> None:
        self.assumed.discard(uid)
        self._deadlines.pop(uid, None)


def _discard(pods: PodsByNode, node: str, uid: str) -> None:
    del pods[node][uid]
    if not pods[node]:
        del pods[node]
