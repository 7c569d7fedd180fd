"""Which pods to remove by force. Pure. Source: pkg/controller/podgc/gc_controller.go."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum

from kcore.meta.objects import Obj, condition_is, deleting, is_pod_finished, spec_of, status_of

OUT_OF_SERVICE = 'node.kubernetes.io/out-of-service'


class DeletionCause(Enum):
    ORPHANED = 'orphaned'
    UNSCHEDULED = 'unscheduled'
    OUT_OF_SERVICE = 'out-of-service'
    TOO_MANY = 'terminated'


_MESSAGES = {
    DeletionCause.ORPHANED: 'PodGC: node no longer exists',
    DeletionCause.UNSCHEDULED: 'PodGC: unscheduled and terminating',
    DeletionCause.OUT_OF_SERVICE: 'PodGC: node out-of-service',
    DeletionCause.TOO_MANY: 'PodGC: too many finished pods',
}


@dataclass(frozen=True, slots=True)
class Doomed:
    """A pod to delete with grace 0, and why."""

    pod: Obj
    cause: DeletionCause
    fail_first: bool
    """Whether to mark the pod as Failed first, so that its owner counts it correctly."""

    @property
    def disrupted(self) -> bool:
        """Whether the pod is marked as disrupted, which is so when its node is gone."""
        return self.cause is DeletionCause.ORPHANED

    @property
    def relies_on_node(self) -> bool:
        """Whether the state of the pod's node is the reason."""
        return self.cause in (DeletionCause.ORPHANED, DeletionCause.OUT_OF_SERVICE)

    @property
    def label(self) -> str:
        """The reason of the deletion, as the label of upstream's metrics."""
        return self.cause.value

    @property
    def why(self) -> str:
        return _MESSAGES[self.cause]


def node_of(pod: Obj) -> str:
    return str(spec_of(pod).get('nodeName') or '')


def plan(pods: Sequence[Obj], gone_nodes: Iterable[str], out_of_service: Iterable[str], threshold: int) -> list[Doomed]:
    """The pods to delete by force.

    `gone_nodes` certainly do not exist. `threshold` is the number of finished pods to keep; 0 keeps all.
    """
    gone = frozenset(gone_nodes)
    out = frozenset(out_of_service)
    doomed: dict[str, Doomed] = {}
    for pod in pods:
        uid = str(pod['metadata']['uid'])
        if node_of(pod) in gone:
            doomed[uid] = Doomed(pod, DeletionCause.ORPHANED, not is_pod_finished(pod))
        elif deleting(pod) and not node_of(pod):
            doomed[uid] = Doomed(pod, DeletionCause.UNSCHEDULED, not is_pod_finished(pod))
        elif deleting(pod) and node_of(pod) in out:
            doomed[uid] = Doomed(pod, DeletionCause.OUT_OF_SERVICE, not is_pod_finished(pod))
    if threshold > 0:
        finished = sorted(filter(is_pod_finished, pods), key=_turn)
        for pod in finished[: max(0, len(finished) - threshold)]:
            doomed.setdefault(str(pod['metadata']['uid']), Doomed(pod, DeletionCause.TOO_MANY, False))
    return [*doomed.values()]


def _turn(pod: Obj) -> tuple[bool, str, str]:
    """The sort key for deleting finished pods.

    Evicted pods go first, so that a workload that is evicted over and over does not push out its completed pods.
    """
    status = status_of(pod)
    meta = pod['metadata']
    evicted = status.get('phase') == 'Failed' and status.get('reason') == 'Evicted'
    return not evicted, str(meta.get('creationTimestamp') or ''), str(meta['name'])


def is_out_of_service(node: Obj) -> bool:
    """Whether the node has the out-of-service taint and is not ready.

    A live agent ends its pods itself, whatever the taint says.
    """
    return not condition_is(node, 'Ready') and any(
        t.get('key') == OUT_OF_SERVICE for t in spec_of(node).get('taints') or ()
    )
