"""InterPodAffinity: be where certain pods are, or where they are not; and respect what placed pods ask for.

Required anti-affinity is symmetric: a placed pod's rule keeps the incoming pod away. Preferred rules of placed pods and
their required affinity (with `hard_weight`) count for the score.
Source: Kubernetes documentation, "Assigning Pods to Nodes"; the first pod of a self-affine group may go anywhere.
"""

from collections.abc import Callable, Iterable
from functools import partial
from operator import add

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import MAX_SCORE, ClusterEvent, Filter, Hint, Plugin, Rejection, Scores, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, refine, regroup
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.tally import Question, Tally
from kcontrol.scheduler.terms import (
    PodTerm,
)

AFFINITY = Rejection(("node(s) didn't match pod affinity rules",), helpless=True)
ANTI_AFFINITY = Rejection(("node(s) didn't match pod anti-affinity rules",))
EXISTING_ANTI_AFFINITY = Rejection(("node(s) didn't satisfy existing pods anti-affinity rules",))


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
        """Whether a counted pod is in any domain, given the pods of `node`."""
        own = node.labels.get(self.key)
        return any(domain != own for domain in self._domains.counts) or self.near(node)


def check_pods(pod: PodInfo, cache: Cache) -> Filter | None:
    """The filter for the required terms; None if none concerns the pod. Source: interpodaffinity/filtering.go.

    A node must satisfy three rules, and the first that it breaks is reported: the pod's affinity, the pod's
    anti-affinity, and the anti-affinity of existing pods.
    """
    selecting = cache.tallies.selecting(pod)
    if not (pod.terms or selecting or cache.nominated):
        return None
    required = [term for term in pod.terms if not term.weight]
    existing = _existing_anti_affinity(pod, selecting, cache)
    if not required and not existing:
        return None
    affinity = _Affinity(pod, [term for term in required if not term.repels], cache)
    anti_affinity = [(ANTI_AFFINITY, _selected([term], term.topology_key, cache)) for term in required if term.repels]
    for term, tally in existing:
        holders = _Presence(tally, partial(_holds, term), term.topology_key, cache)
        anti_affinity.append((EXISTING_ANTI_AFFINITY, holders))
    rejected = {AFFINITY: affinity.rejected(), ANTI_AFFINITY: 0, EXISTING_ANTI_AFFINITY: 0}
    for rejection, presence in anti_affinity:
        rejected[rejection] |= presence.nodes

    def check(node: NodeInfo) -> Rejection | None:
        if not affinity.admits(node):
            return AFFINITY
        return next((rejection for rejection, presence in anti_affinity if presence.near(node)), None)

    return Filter(rejected, check)


class _Affinity:
    """A pod's required affinity: for each topology key, the node's domain must hold a pod that matches all terms.

    A group whose pods require each other could never begin. So a pod that matches its own terms may go to any node
    that has the keys, as long as no matching pod is placed. Source: satisfyPodAffinity.
    """

    def __init__(self, pod: PodInfo, terms: list[PodTerm], cache: Cache) -> None:
        self._table = cache.table
        keys = dict.fromkeys(term.topology_key for term in terms)
        self._presences = [_selected(terms, key, cache) for key in keys]
        self._matches_itself = all(_selects(term, pod, cache) for term in terms)

    def rejected(self) -> NodeSet:
        """The nodes that break the rule, with the pods that they have now."""
        is_first = self._matches_itself and not any(presence.nodes for presence in self._presences)
        rejected = 0
        for presence in self._presences:
            admitted = self._table.labels.having(presence.key) if is_first else presence.nodes
            rejected |= self._table.all ^ admitted
        return rejected

    def admits(self, node: NodeInfo) -> bool:
        """The same rule for one node, whose pods preemption may have changed."""
        if all(presence.near(node) for presence in self._presences):
            return True
        is_first = self._matches_itself and not any(presence.anywhere(node) for presence in self._presences)
        return is_first and all(presence.key in node.labels for presence in self._presences)


def _existing_anti_affinity(
    pod: PodInfo, selecting: Iterable[tuple[PodTerm, Tally]], cache: Cache
) -> list[tuple[PodTerm, Tally]]:
    """The required anti-affinity terms of other pods that select this one, each with the placed pods that have it."""
    found = [(term, tally) for term, tally in selecting if term.repels and not term.weight]
    if cache.nominated:
        # A nominated pod is not placed, so its tally is empty. It counts when a node is checked with it added.
        nominated = (other for pods in cache.nominated.values() for other in pods.values() if other.terms)
        terms = {term for other in nominated for term in _repelling(other, pod, cache)}
        found += [(term, Tally(cache.table)) for term in terms]
    return found


def _selected(terms: Iterable[PodTerm], key: str, cache: Cache) -> _Presence:
    question = Question(tuple(term.selector for term in terms))
    return _Presence(cache.tallies.matching(question), lambda pod: question.counts(pod, cache.namespaces), key, cache)


def _holds(term: PodTerm, pod: PodInfo) -> bool:
    return term in pod.terms


def _selects(term: PodTerm, pod: PodInfo, cache: Cache) -> bool:
    return term.selector.matches(pod.namespace, pod.labels, cache.namespaces)


def _repelling(holder: PodInfo, pod: PodInfo, cache: Cache) -> list[PodTerm]:
    return [term for term in holder.terms if term.repels and not term.weight and _selects(term, pod, cache)]


def _meets_affinity(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
    wanted = [term for term in pod.terms if not term.repels and not term.weight]
    return bool(wanted) and all(_selects(term, other, cache) for term in wanted)


def _was_in_the_way(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
    """Whether the departure of `other` may let the pod fit.

    When the last pod of a self-affine group leaves, the next one may go anywhere.
    """
    return bool(_repelling(pod, other, cache) or _repelling(other, pod, cache)) or _meets_affinity(pod, other, cache)


_HINTS: dict[ClusterEvent, Hint] = {
    ClusterEvent.POD_ADD: _meets_affinity,
    ClusterEvent.POD_DELETE: _was_in_the_way,
    ClusterEvent.NODE_ADD: always,
    ClusterEvent.NODE_LABELS: always,
    ClusterEvent.NODE_DELETE: lambda pod, node, cache: any(_was_in_the_way(pod, p, cache) for p in node.pods.values()),
    ClusterEvent.NAMESPACE: lambda pod, name, _: (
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
