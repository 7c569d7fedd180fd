"""One attempt for one pod: the nodes that pass the filters, the best of them, and why the others fail.

Source of the sampling rule and of the handling of nominated pods: pkg/scheduler/schedule_one.go, framework/runtime.
"""

from collections import Counter
from collections.abc import Iterable
from operator import add
from typing import NamedTuple

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import Filter, Profile, Rejection
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, members, refine, take, without
from kcontrol.scheduler.podinfo import PodInfo

SAMPLE_MIN_NODES = 100
"""The search ends once it has enough feasible nodes, but not before it has this many."""
SAMPLE_MIN_PERCENT = 5
"""The least share of the nodes that the default sample has, however large the cluster is."""


class Refusal(NamedTuple):
    plugin: str
    rejection: Rejection
    nodes: NodeSet


class Attempt:
    """One attempt to find a node for a pod. It is valid until the cache changes."""

    def __init__(self, pod: PodInfo, profile: Profile, cache: Cache) -> None:
        self.pod = pod
        self.profile = profile
        self.cache = cache
        self.table = cache.table
        self.obstacle = ''
        """Why no node fits, if that does not depend on the node."""
        self.error = ''
        """The error of a filter on a node that was checked."""
        self.filters: dict[str, Filter] = {}
        for name, plugin in profile.filters.items():
            made = plugin.filter(pod, cache) if plugin.filter else None
            if isinstance(made, str):
                self.obstacle = made
                self.filters = {name: Filter({Rejection((made,), helpless=True): self.table.all})}
                break
            if made is not None:
                self.filters[name] = made

    def feasible(self, start: int = 0) -> tuple[NodeSet, int]:
        """Find enough nodes that pass the filters, from slot `start` on.

        Returns them and the slot at which the next search starts. A nominated node is tried first.
        """
        table = self.table
        kept = table.by_name.get(self.pod.nominated)
        if kept is not None and self.check(kept) is None:
            return 1 << kept.slot, start
        left = table.all
        doubtful = self._reserved()
        for one in self.filters.values():
            doubtful |= one.undecided
            for nodes in one.rejected.values():
                left = without(left, nodes)
        found = 0
        wanted = sample_size(len(table.by_slot), self.profile.sample_percent)
        while left and wanted:
            batch, start = take(left, start, wanted)
            left ^= batch
            if batch & doubtful:
                batch ^= sum(refusal.nodes for refusal in self._check_each(batch & doubtful))
            found |= batch
            wanted -= batch.bit_count()
        return found, start

    def best(self, nodes: NodeSet) -> NodeSet:
        """The `nodes` that have the highest weighted sum of scores."""
        if not nodes & (nodes - 1):
            return nodes
        groups = {0: nodes}
        loads = self.table.loads(nodes)
        by_load = [0] * len(loads)
        for plugin in self.profile.scorers:
            weight = plugin.weight
            scores = plugin.score(self.pod, self.cache, nodes) if plugin.score else None
            if scores:
                groups = refine(groups, {weight * score: group for score, group in scores.items()}, add)
            elif plugin.score_loads and len(loads) > 1:
                each = plugin.score_loads(self.pod, loads)
                if each:
                    by_load = [
                        *map(add, by_load, each if weight == 1 else [weight * score for score in each], strict=False)
                    ]
        top = -1
        winners = 0
        ranked = sorted(range(len(loads)), key=by_load.__getitem__, reverse=True)
        for base, group in sorted(groups.items(), reverse=True):
            for i in ranked:
                total = base + by_load[i]
                if total < top:
                    break
                both = group & loads[i].nodes
                if both:
                    winners = winners | both if total == top else both
                    top = total
        return winners

    def check(self, node: NodeInfo) -> Refusal | None:
        """Why the pod does not fit a node, or None.

        The node must pass as it is, and with the nominated pods of no lower priority that wait for it.
        """
        refusal = self._check(node)
        waiting = self.cache.nominated.get(node.name) if refusal is None else None
        if waiting:
            pod = self.pod
            coming = [p for p in waiting.values() if p.uid != pod.uid and p.priority >= pod.priority]
            if coming:
                return self._check(node.running([*node.pods.values(), *coming]))
        return refusal

    def refusals(self) -> list[Refusal]:
        """For each node that does not fit, the first plugin that rejects it."""
        found = [Refusal(name, *part) for name, one in self.filters.items() for part in one.foremost.items() if part[1]]
        left = self.table.all ^ sum(refusal.nodes for refusal in found)
        for name in self.filters:
            for rejection, nodes in self.rejections(name, left).items():
                found.append(Refusal(name, rejection, nodes))
                left ^= nodes
        return found + self.reservations(left)

    def rejections(self, plugin: str, nodes: NodeSet) -> dict[Rejection, NodeSet]:
        """The `nodes` that `plugin` rejects, in disjoint sets."""
        one = self.filters[plugin]
        found = {}
        for rejection, rejected in one.rejected.items():
            both = nodes & rejected
            if both:
                found[rejection] = both
                nodes ^= both
        for node in members(nodes & one.undecided, self.table.by_slot):
            late = one.check(node) if one.check else None
            if late:
                found[late] = found.get(late, 0) | 1 << node.slot
        return found

    def reservations(self, nodes: NodeSet) -> list[Refusal]:
        """The refusals for those of `nodes` that pass all filters but are needed for nominated pods."""
        return self._check_each(nodes and nodes & self._reserved())

    def message(self, refusals: Iterable[Refusal]) -> str:
        """The message that says why no node fits.

        `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) …`, sorted as text like kube-scheduler's.
        """
        reasons = Counter[str]()
        for refusal in refusals:
            for reason in refusal.rejection.reasons:
                reasons[reason] += refusal.nodes.bit_count()
        parts = (text if text == self.obstacle else f'{count} {text}' for text, count in reasons.items() if count)
        return f'0/{len(self.table.by_slot)} nodes are available: {", ".join(sorted(parts))}.'

    def _reserved(self) -> NodeSet:
        return sum(map(self.table.named, self.cache.nominated))

    def _check_each(self, nodes: NodeSet) -> list[Refusal]:
        return [*filter(None, map(self.check, members(nodes, self.table.by_slot)))]

    def _check(self, node: NodeInfo) -> Refusal | None:
        for name, one in self.filters.items():
            if one.check is not None:
                rejection = one.check(node)
            else:
                rejection = next((r for r, nodes in one.rejected.items() if nodes >> node.slot & 1), None)
            if rejection is not None:
                if rejection.error:
                    self.error = self.error or f'running "{name}" filter plugin: {rejection.reasons[0]}'
                return Refusal(name, rejection, 1 << node.slot)
        return None


def sample_size(total: int, percent: int = 0) -> int:
    """How many feasible nodes suffice. By default 50 % of a small cluster, falling to 5 % of a big one."""
    percent = percent or max(SAMPLE_MIN_PERCENT, 50 - total // 125)
    return min(total, max(SAMPLE_MIN_NODES, total * percent // 100))
