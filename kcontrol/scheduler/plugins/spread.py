"""PodTopologySpread: pods that match a selector are spread evenly over the values of a node label.

Hard constraints filter: after placing, no domain may exceed the emptiest eligible one by more than maxSkew. Soft ones,
and the built-in defaults for pods of a Service or workload (hostname 3, zone 5), count for the score.
Source: KEP-895, KEP-3022 (minDomains), KEP-3094 (node inclusion policies), KEP-1258 (default constraints).
"""

import math
from collections.abc import Iterable, Sequence
from operator import add

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import MAX_SCORE, ClusterEvent, Filter, Hint, Plugin, Rejection, Scores, always
from kcontrol.scheduler.nodeinfo import HOSTNAME_LABEL, ZONE, NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, refine, regroup, without
from kcontrol.scheduler.plugins.nodeaffinity import admitted
from kcontrol.scheduler.plugins.taints import untolerated
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import NodeTable
from kcontrol.scheduler.tally import Question
from kcontrol.scheduler.terms import (
    ANY_NODE,
    Spread,
    pod_selector,
)

SYSTEM_DEFAULTS = tuple(
    Spread(pod_selector(None, ()), key, skew, hard=False) for key, skew in ((HOSTNAME_LABEL, 3), (ZONE, 5))
)
UNEVEN = Rejection(("node(s) didn't match pod topology spread constraints",))
NO_LABEL = Rejection(("node(s) didn't match pod topology spread constraints (missing required label)",), helpless=True)


def plugin(defaults: Sequence[Spread] = SYSTEM_DEFAULTS) -> Plugin:
    """The PodTopologySpread plugin.

    `defaults` apply to a pod without constraints, with the selector of its Services and its controller.
    """

    def rules(pod: PodInfo, cache: Cache, *, hard: bool) -> list[Spread]:
        found = [rule for rule in pod.spread or defaults if rule.hard == hard]
        if pod.spread or not found:
            return found
        siblings = cache.workloads.siblings(pod)
        return [Spread(siblings, *rule[1:]) for rule in found] if siblings else []

    def check(pod: PodInfo, cache: Cache) -> Filter | None:
        hard = rules(pod, cache, hard=True)
        return _filter(hard, pod, cache) if hard else None

    def prefer(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
        soft = rules(pod, cache, hard=False)
        if not soft:
            return None
        lenient = defaults is SYSTEM_DEFAULTS and not pod.spread  # many clusters have no zones
        labelled = cache.table.all if lenient else _labelled(soft, cache.table)
        return _scores(soft, pod, cache, nodes & labelled, labelled) if nodes & labelled else None

    def is_counted(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
        return any(_question(rule).counts(other, cache.namespaces) for rule in rules(pod, cache, hard=True))

    def has_labels(pod: PodInfo, node: NodeInfo, cache: Cache) -> bool:
        return all(rule.topology_key in node.labels for rule in rules(pod, cache, hard=True))

    hints: dict[ClusterEvent, Hint] = {
        ClusterEvent.POD_ADD: is_counted,
        ClusterEvent.POD_DELETE: is_counted,
        ClusterEvent.NODE_ADD: has_labels,
        ClusterEvent.NODE_DELETE: has_labels,
        ClusterEvent.NODE_LABELS: always,
        ClusterEvent.NODE_TAINTS: lambda pod, _node, _cache: any(rule.honor_taints for rule in pod.spread or defaults),
        ClusterEvent.WORKLOAD: lambda pod, namespace, _cache: not pod.spread and namespace == pod.namespace,
    }
    return Plugin('PodTopologySpread', check, prefer, weight=2, hints=hints)


def _question(rule: Spread) -> Question:
    return Question((rule.selector,), living=True)


def _labelled(rules: Iterable[Spread], table: NodeTable) -> NodeSet:
    nodes = table.all
    for rule in rules:
        nodes &= table.labels.having(rule.topology_key)
    return nodes


def _eligible(rule: Spread, pod: PodInfo, table: NodeTable, nodes: NodeSet) -> NodeSet:
    """The `nodes` whose pods and domains count for `rule`."""
    if rule.honor_affinity and pod.node_rules is not ANY_NODE:
        nodes &= admitted(pod.node_rules, table)
    return without(nodes, sum(untolerated(pod, table).values())) if rule.honor_taints else nodes


class _Limit:
    """A DoNotSchedule topology spread constraint of one pod."""

    def __init__(self, rule: Spread, pod: PodInfo, cache: Cache, labelled: NodeSet) -> None:
        self.key = rule.topology_key
        self._cache = cache
        self._question = _question(rule)
        eligible = _eligible(rule, pod, cache.table, labelled)
        self._tally = cache.tallies.matching(self._question)
        self._domains = self._tally.by_domain(self.key, eligible)
        self._slack = rule.max_skew - self._question.counts(pod, cache.namespaces)
        self._too_few = not eligible or (
            rule.min_domains > 1 and cache.table.labels.distinct(self.key, eligible) < rule.min_domains
        )

    def admitted(self, nodes: NodeSet) -> NodeSet:
        return self._domains.column.below(self._ceiling(self._domains.eligible) + 1, nodes)

    def admits(self, node: NodeInfo) -> bool:
        """Whether the constraint allows the pod on `node`, which may have other pods than the cache knows."""
        domains = self._domains
        value = node.labels[self.key]
        if not domains.eligible >> node.slot & 1:
            return bool(self.admitted(1 << node.slot))
        here = sum(self._question.counts(pod, self._cache.namespaces) for pod in node.pods.values())
        count = domains.counts.get(value, 0) - self._tally.per_node.get(node.name, 0) + here
        others = without(domains.eligible, self._cache.table.labels.by_value(self.key)[value])
        return not (others or self._too_few) or count <= self._ceiling(others)

    def _ceiling(self, compared_with: NodeSet) -> int:
        return self._slack + (0 if self._too_few else self._domains.column.least(compared_with))


def _filter(rules: Sequence[Spread], pod: PodInfo, cache: Cache) -> Filter:
    table = cache.table
    labelled = _labelled(rules, table)
    limits = [_Limit(rule, pod, cache, labelled) for rule in rules]
    left = table.all
    unlabelled = 0
    for limit in limits:
        having = left & table.labels.having(limit.key)
        unlabelled |= left ^ having
        left = limit.admitted(having)

    def check(node: NodeInfo) -> Rejection | None:
        for limit in limits:
            if limit.key not in node.labels:
                return NO_LABEL
            if not limit.admits(node):
                return UNEVEN
        return None

    return Filter({NO_LABEL: unlabelled, UNEVEN: table.all ^ left}, check)


def _scores(rules: Sequence[Spread], pod: PodInfo, cache: Cache, nodes: NodeSet, labelled: NodeSet) -> Scores:
    """Score highest the nodes whose domains have the fewest matching pods.

    A pod weighs more in a topology that has more domains.
    """
    table = cache.table
    sums = {0.0: nodes}
    for rule in rules:
        key = rule.topology_key
        having = nodes & table.labels.having(key)
        if not having:
            continue
        if key == HOSTNAME_LABEL:
            size = nodes.bit_count()
            eligible = table.all
        else:
            size = table.labels.distinct(key, nodes) + (having != nodes)
            eligible = _eligible(rule, pod, table, labelled)
        counts = cache.tallies.matching(_question(rule)).by_domain(key, eligible).column.groups(having)
        weight = math.log(size + 2)
        base = rule.max_skew - 1
        sums = refine(sums, {count * weight + base: group for count, group in counts.items()}, add)
    low = round(min(sums))
    high = round(max(sums))
    return regroup(sums, lambda total: MAX_SCORE * (high + low - round(total)) // high if high else MAX_SCORE)
