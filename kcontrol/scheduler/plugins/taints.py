"""TaintToleration: NoSchedule and NoExecute keep pods off, PreferNoSchedule counts against a node."""

from collections.abc import Iterable
from functools import partial
from operator import add

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import MAX_SCORE, ClusterEvent, Filter, Plugin, Rejection, Scores
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, refine, regroup
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import NodeTable
from kcontrol.scheduler.terms import (
    Taint,
    tolerated,
)
from kcore.features import ungated

SOFT = 'PreferNoSchedule'


def untolerated(pod: PodInfo, table: NodeTable, *, named: bool = True) -> dict[Rejection, NodeSet]:
    """The nodes with a taint that the pod does not tolerate, grouped by their first such taint.

    Without `named`, the taint appears only in `kctl why`, not in Events.
    """
    found = {}
    for label, nodes in regroup(table.taints, partial(_first_barrier, pod)).items():
        if label:
            text = f'node(s) had untolerated taint {{{label[0]}: {label[1]}}}'
            found[Rejection((text if named else 'node(s) had untolerated taint(s)',), helpless=True, detail=text)] = (
                nodes
            )
    return found


def _first_barrier(pod: PodInfo, taints: Iterable[Taint]) -> tuple[str, str] | None:
    return next(((t.key, t.value) for t in taints if t.effect != SOFT and not tolerated(t, pod.tolerations)), None)


def check_taints(pod: PodInfo, cache: Cache) -> Filter | None:
    if not cache.table.taints:
        return None
    return Filter(untolerated(pod, cache.table, named=not cache.gates.is_enabled(ungated.SCHEDULER_NAMES_NO_TAINTS)))


def prefer_untainted(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
    """Score highest the nodes with the fewest PreferNoSchedule taints that the pod does not tolerate."""
    tainted = cache.table.taints
    if not tainted:
        return None
    bad = regroup(tainted, lambda taints: sum(t.effect == SOFT and not tolerated(t, pod.tolerations) for t in taints))
    counts = refine({0: nodes}, bad, add)
    most = max(counts)
    return regroup(counts, lambda count: MAX_SCORE - MAX_SCORE * count // most) if most else None


def _tolerates(pod: PodInfo, node: NodeInfo, _cache: Cache) -> bool:
    return _first_barrier(pod, node.taints) is None


PLUGIN = Plugin(
    'TaintToleration',
    check_taints,
    prefer_untainted,
    weight=3,
    hints={ClusterEvent.NODE_ADD: _tolerates, ClusterEvent.NODE_TAINTS: _tolerates},
)
