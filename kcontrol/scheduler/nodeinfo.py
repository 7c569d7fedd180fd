"""`NodeInfo`: a node and the pods on it, with running sums."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from kcontrol.scheduler.podinfo import HostPort, PodInfo
from kcontrol.scheduler.resources import Amounts
from kcontrol.scheduler.terms import Labels, Taint, parse_taints
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.podresources import in_integers

ZONE = 'topology.kubernetes.io/zone'
REGION = 'topology.kubernetes.io/region'
HOSTNAME_LABEL = 'kubernetes.io/hostname'


@dataclass(slots=True)
class NodeInfo:
    """A node and its pods, with cpu in millicores and memory in bytes.

    Two are equal if their Node objects are equal for scheduling.
    """

    name: str
    labels: Labels
    unschedulable: bool
    taints: tuple[Taint, ...]
    allocatable: Amounts
    images: Mapping[str, int]
    """The size in bytes of each image on the node, by name."""
    features: frozenset[str] = frozenset()
    slot: int = field(default=0, compare=False)
    """The node's position in the `NodeTable`."""
    pods: dict[str, PodInfo] = field(default_factory=dict, compare=False)
    """The node's pods by uid, assumed ones included."""
    used: Amounts = field(default_factory=dict, compare=False)
    ports: list[HostPort] = field(default_factory=list, compare=False)
    scoring_cpu: int = field(default=0, compare=False)
    scoring_memory: int = field(default=0, compare=False)

    def add(self, pod: PodInfo) -> None:
        self.pods[pod.uid] = pod
        used = self.used
        for name, amount in pod.requests.items():
            used[name] = used.get(name, 0) + amount
        self.scoring_cpu += pod.scoring_cpu
        self.scoring_memory += pod.scoring_memory
        self.ports += pod.ports

    def remove(self, pod: PodInfo) -> None:
        del self.pods[pod.uid]
        used = self.used
        for name, amount in pod.requests.items():
            left = used[name] - amount
            if left:
                used[name] = left
            else:
                del used[name]
        self.scoring_cpu -= pod.scoring_cpu
        self.scoring_memory -= pod.scoring_memory
        for port in pod.ports:
            self.ports.remove(port)

    def running(self, pods: Iterable[PodInfo]) -> NodeInfo:
        """A copy of the node that runs `pods` instead of its own."""
        twin = NodeInfo(
            self.name,
            self.labels,
            self.unschedulable,
            self.taints,
            self.allocatable,
            self.images,
            self.features,
            self.slot,
        )
        for pod in pods:
            twin.add(pod)
        return twin


def parse_node(obj: Obj) -> NodeInfo:
    """Parse a Node object into a `NodeInfo` without pods."""
    meta = obj['metadata']
    spec = spec_of(obj)
    status = status_of(obj)
    images = status.get('images') or ()
    return NodeInfo(
        name=meta['name'],
        labels=meta.get('labels') or {},
        unschedulable=bool(spec.get('unschedulable')),
        taints=parse_taints(spec.get('taints')),
        allocatable={
            k: v for k, v in in_integers(status.get('allocatable') or status.get('capacity')).items() if v > 0
        },
        images={name: image.get('sizeBytes') or 0 for image in images for name in image.get('names') or ()},
        features=frozenset(status.get('declaredFeatures') or ()),
    )
