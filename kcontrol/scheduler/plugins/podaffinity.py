"""InterPodAffinity: be where certain pods are, or where they are not; and respect what placed pods ask for.

Required anti-affinity is symmetric: a placed pod's rule keeps the incoming pod away. Preferred rules of placed pods and
their required affinity (with `hard_weight`) count for the score.
Source: Kubernetes documentation, "Assigning Pods to Nodes"; the first pod of a self-affine group may go anywhere.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from operator import add

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import MAX_SCORE, Filter, Happening, Hint, Plugin, Rejection, Scores, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, refine, regroup
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.tally import Question, Tally
from kcontrol.scheduler.terms import (
    PodTerm,
)

NO_COMPANY = Rejection(("node(s) didn't match pod affinity rules",), helpless=True)
BAD_COMPANY = Rejection(("node(s) didn't match pod anti-affinity rules",))
UNWANTED = Rejection(("node(s) didn't satisfy existing pods anti-affinity rules",))


class _Presence:
    """The topology domains of the label `key` that hold the pods of a tally.

    `counts` tests whether a pod belongs to it.
    """

    def __init__(self, tally: Tally, counts: Callable[[PodInfo], bool], key: str, cache: Cache) -> None:
        self._tally = tally
        self._counts = counts
        self.key = key
        self._domains = tally.by_domain(key, cache.table.all)
        self.nodes = self._domains.column.positive()

    def near(self, node: NodeInfo) -> bool:
        """Whether a counted pod is in the node's domain. `node` may have other pods than the cache knows."""
        value = node.labels.get(self.key)
        if value is None:
            return False
        on_other_nodes = self._domains.counts.get(value, 0) > self._tally.per_node.get(node.name, 0)
        return on_other_nodes or any(map(self._counts, node.pods.values()))

    def anywhere(self, node: NodeInfo) -> bool:
        occupied = self._domains.counts
        return len(occupied) > (node.labels.get(self.key) in occupied) or self.near(node)


def check_pods(pod: PodInfo, cache: Cache) -> Filter | None:
    selecting = cache.tallies.selecting(pod)
    if not (pod.terms or selecting or cache.nominated):
        return None
    required = [term for term in pod.terms if not term.weight]
    held = [(term, tally) for term, tally in selecting if term.repels and not term.weight]
    if cache.nominated:
        coming = (other for pods in cache.nominated.values() for other in pods.values() if other.terms)
        held += [(term, Tally(cache.table)) for term in {t for other in coming for t in _repelling(other, pod, cache)}]
    if not required and not held:
        return None
    table = cache.table
    wanted = [term for term in required if not term.repels]
    together = [_selected(wanted, key, cache) for key in dict.fromkeys(term.topology_key for term in wanted)]
    apart = [(BAD_COMPANY, _selected([term], term.topology_key, cache)) for term in required if term.repels]
    apart += [(UNWANTED, _Presence(tally, partial(_holds, term), term.topology_key, cache)) for term, tally in held]
    own_kind = all(_selects(term, pod, cache) for term in wanted)
    first = own_kind and not any(one.nodes for one in together)
    rejected = dict.fromkeys((NO_COMPANY, BAD_COMPANY, UNWANTED), 0)
    for one in together:
        rejected[NO_COMPANY] |= table.all ^ (table.labels.having(one.key) if first else one.nodes)
    for rejection, one in apart:
        rejected[rejection] |= one.nodes

    def check(node: NodeInfo) -> Rejection | None:
        if not all(one.near(node) for one in together) and (
            not own_kind or any(one.key not in node.labels or one.anywhere(node) for one in together)
        ):
            return NO_COMPANY
        return next((rejection for rejection, one in apart if one.near(node)), None)

    return Filter(rejected, check)


def _selected(terms: Iterable[PodTerm], key: str, cache: Cache) -> _Presence:
    question = Question(tuple(term.selector for term in terms))
    return _Presence(cache.tallies.matching(question), lambda pod: question.counts(pod, cache.namespaces), key, cache)


def _holds(term: PodTerm, pod: PodInfo) -> bool:
    return term in pod.terms


def _selects(term: PodTerm, pod: PodInfo, cache: Cache) -> bool:
    return term.selector.matches(pod.namespace, pod.labels, cache.namespaces)


def _repelling(holder: PodInfo, pod: PodInfo, cache: Cache) -> list[PodTerm]:
    return [term for term in holder.terms if term.repels and not term.weight and _selects(term, pod, cache)]


def _is_company(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
    wanted = [term for term in pod.terms if not term.repels and not term.weight]
    return bool(wanted) and all(_selects(term, other, cache) for term in wanted)


def _was_in_the_way(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
    """Whether the departure of `other` may let the pod fit.

    When the last pod of a self-affine group leaves, the next one may go anywhere.
    """
    return bool(_repelling(pod, other, cache) or _repelling(other, pod, cache)) or _is_company(pod, other, cache)


_HINTS: dict[Happening, Hint] = {
    Happening.POD_ADD: _is_company,
    Happening.POD_DELETE: _was_in_the_way,
    Happening.NODE_ADD: always,
    Happening.NODE_LABELS: always,
    Happening.NODE_DELETE: lambda pod, node, cache: any(_was_in_the_way(pod, p, cache) for p in node.pods.values()),
    Happening.NAMESPACE: lambda pod, name, _: (
        name == pod.namespace or any(t.selector.namespace_selector for t in pod.terms)
    ),
}


def plugin(hard_weight: int = 1, *, needs_own_preference: bool = False) -> Plugin:
    """The InterPodAffinity plugin.

    With `needs_own_preference`, the rules of placed pods score only for a pod that has preferred rules itself.
    """

    def prefer(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
        preferences = [(term, cache.tallies.matching(Question((term.selector,)))) for term in pod.terms if term.weight]
        if preferences or not needs_own_preference:
            preferences += cache.tallies.selecting(pod)
        sums = {0: nodes}
        for term, tally in preferences:
            weight = -term.weight if term.repels else term.weight or hard_weight
            if weight:
                counts = tally.by_domain(term.topology_key, cache.table.all).column.groups(nodes)
                sums = refine(sums, {count * weight: group for count, group in counts.items()}, add)
        if len(sums) == 1:
            return None
        low = min(sums)
        high = max(sums)
        return regroup(sums, lambda total: int(MAX_SCORE * ((total - low) / (high - low))))

    return Plugin('InterPodAffinity', check_pods, prefer, weight=2, hints=_HINTS)
