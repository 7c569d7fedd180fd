"""NodeAffinity: `spec.nodeSelector` and node affinity, required and preferred."""

from functools import reduce
from operator import add, or_

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import MAX_SCORE, ClusterEvent, Filter, Plugin, Rejection, Scores
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, refine, regroup, without
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import NodeTable
from kcontrol.scheduler.terms import (
    ANY_NODE,
    NodeRules,
    NodeTerm,
)

REJECTED = Rejection(("node(s) didn't match Pod's node affinity/selector",), helpless=True)
UNNAMED = Rejection(("node(s) didn't satisfy plugin(s) [NodeAffinity]",), helpless=True)
ENFORCED = Rejection(("node(s) didn't match scheduler-enforced node affinity",), helpless=True)


def plugin(added: NodeRules = ANY_NODE) -> Plugin:
    """The NodeAffinity plugin. The `added` rules apply to every pod, beside the pod's own."""

    def check(pod: PodInfo, cache: Cache) -> Filter | None:
        rules = pod.node_rules
        if not rules.selector and rules.required is None and added.required is None:
            return None
        table = cache.table
        rejected = {ENFORCED: table.all ^ admitted(added, table), REJECTED: table.all ^ admitted(rules, table)}
        return Filter(rejected, foremost={UNNAMED: table.all ^ _named(rules, table)})

    def prefer(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
        sums = {0: nodes}
        for weight, term in added.preferred + pod.node_rules.preferred:
            sums = refine(sums, {weight: _matching(term, cache.table)}, add)
        most = max(sums)
        return regroup(sums, lambda total: MAX_SCORE * total // most) if most else None

    def matches(pod: PodInfo, node: NodeInfo, _cache: Cache) -> bool:
        return pod.node_rules.admit(node.name, node.labels) and added.admit(node.name, node.labels)

    return Plugin(
        'NodeAffinity',
        check,
        prefer,
        weight=2,
        hints={ClusterEvent.NODE_ADD: matches, ClusterEvent.NODE_LABELS: matches},
    )


def admitted(rules: NodeRules, table: NodeTable) -> NodeSet:
    """The nodes that satisfy the selector and the required affinity."""
    nodes = table.all if rules.required is None else reduce(or_, (_matching(t, table) for t in rules.required), 0)
    for key, value in rules.selector.items():
        nodes &= table.labels.by_value(key).get(value, 0)
    return nodes


def _named(rules: NodeRules, table: NodeTable) -> NodeSet:
    """The nodes that the affinity terms select by name, as a DaemonSet's pods do. All nodes if one term names none."""
    terms = [NodeTerm((), tuple(r for r in term.fields if r.operator == 'In')) for term in rules.required or ()]
    return admitted(NodeRules({}, tuple(terms), ()), table) if terms and all(t.fields for t in terms) else table.all


def _matching(term: NodeTerm, table: NodeTable) -> NodeSet:
    nodes = table.all if term.expressions or term.fields else 0
    for rule in term.fields:  # validation allows only metadata.name, with In or NotIn
        named = sum(map(table.named, set(rule.values)))
        nodes = nodes & named if rule.operator == 'In' else without(nodes, named)
    for rule in term.expressions:
        groups = table.labels.by_value(rule.key)
        if rule.operator in ('In', 'NotIn'):
            found = sum(groups.get(value, 0) for value in set(rule.values))
        elif rule.operator in ('Exists', 'DoesNotExist'):
            found = table.labels.having(rule.key)
        else:
            found = sum(group for value, group in groups.items() if rule.matches({rule.key: value}))
        nodes = without(nodes, found) if rule.operator in ('NotIn', 'DoesNotExist') else nodes & found
    return nodes
