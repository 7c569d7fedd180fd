"""Parsed constraints: tolerations, node-selector terms, pod-affinity terms, spread constraints.

A pod's constraints are parsed once, when its informer event arrives, into the small immutable objects below, so that
a check against one of thousands of nodes touches no dictionary of the API. Two terms with equal text are equal and
hash alike, which is what lets `tally.py` keep one running count per distinct term instead of one per pod.
Source of the rules: Kubernetes API reference, core/v1 NodeSelectorTerm, Toleration, PodAffinityTerm,
TopologySpreadConstraint.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

import orjson

from kcore.caches import sized_cache
from kcore.meta import selectors
from kcore.meta.objects import Obj

Labels = Mapping[str, str]
Label = tuple[str, str]
REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution'
PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution'
SELECTORS_MAX = 1_024
"""The most parsed label selectors that are cached. The replicas of a workload share theirs."""


class Taint(NamedTuple):
    key: str
    value: str
    effect: str


class Toleration(NamedTuple):
    key: str
    operator: str
    value: str
    effect: str

    def tolerates(self, taint: Taint) -> bool:
        """Whether this toleration matches the taint.

        An empty key with Exists matches every taint, and an empty effect every effect.
        """
        if self.effect and self.effect != taint.effect:
            return False
        if self.key and self.key != taint.key:
            return False
        if self.operator == 'Exists':
            return True
        return bool(self.key) and self.value == taint.value


def parse_taints(items: Iterable[Obj] | None) -> tuple[Taint, ...]:
    return tuple(Taint(t.get('key', ''), t.get('value') or '', t.get('effect', '')) for t in items or ())


def parse_tolerations(items: Iterable[Obj] | None) -> tuple[Toleration, ...]:
    return tuple(
        Toleration(t.get('key') or '', t.get('operator') or 'Equal', t.get('value') or '', t.get('effect') or '')
        for t in items or ()
    )


def tolerated(taint: Taint, tolerations: Iterable[Toleration]) -> bool:
    return any(t.tolerates(taint) for t in tolerations)


class Requirement(NamedTuple):
    """One expression of a node-selector term."""

    key: str
    operator: str
    values: tuple[str, ...]

    def matches(self, labels: Labels) -> bool:
        value = labels.get(self.key)
        match self.operator:
            case 'In':
                return value is not None and value in self.values
            case 'NotIn':
                return value is None or value not in self.values
            case 'Exists':
                return value is not None
            case 'DoesNotExist':
                return value is None
            case 'Gt' | 'Lt':
                return value is not None and self._compare(value)
            case _:
                return False

    def _compare(self, value: str) -> bool:
        try:
            have = int(value)
            bound = int(self.values[0])
        except ValueError, IndexError:
            return False
        return have > bound if self.operator == 'Gt' else have < bound


class NodeTerm(NamedTuple):
    """A node-selector term. All its requirements must hold, and a term without any matches no node."""

    expressions: tuple[Requirement, ...]
    fields: tuple[Requirement, ...]

    def matches(self, name: str, labels: Labels) -> bool:
        if not self.expressions and not self.fields:
            return False
        if self.fields:
            view = {'metadata.name': name}
            if not all(r.matches(view) for r in self.fields):
                return False
        return all(r.matches(labels) for r in self.expressions)


def parse_node_term(term: Obj | None) -> NodeTerm:
    return NodeTerm(
        _requirements((term or {}).get('matchExpressions')),
        _requirements((term or {}).get('matchFields')),
    )


class NodeRules(NamedTuple):
    """A node selector and a node affinity."""

    selector: Labels
    required: tuple[NodeTerm, ...] | None
    """The required affinity terms, of which one must match; None when there is no such rule."""
    preferred: tuple[tuple[int, NodeTerm], ...]

    def admit(self, name: str, labels: Labels) -> bool:
        if not self.selector.items() <= labels.items():
            return False
        return self.required is None or any(term.matches(name, labels) for term in self.required)


ANY_NODE = NodeRules({}, None, ())


def parse_node_rules(selector: Labels | None, affinity: Obj | None) -> NodeRules:
    if not affinity:
        return NodeRules(selector, None, ()) if selector else ANY_NODE
    required = affinity.get(REQUIRED)
    return NodeRules(
        selector or {},
        None if required is None else tuple(map(parse_node_term, required.get('nodeSelectorTerms') or ())),
        tuple((int(p['weight']), parse_node_term(p.get('preference'))) for p in affinity.get(PREFERRED) or ()),
    )


def _requirements(items: Iterable[Obj] | None) -> tuple[Requirement, ...]:
    return tuple(Requirement(r['key'], r['operator'], tuple(r.get('values') or ())) for r in items or ())


class PodSelector(NamedTuple):
    """A selector of pods: a label selector within some namespaces."""

    needs: frozenset[Label]
    """Labels that every selected pod has. Most selectors have no other requirement."""
    others: selectors.LabelSelector | None
    namespaces: frozenset[str]
    namespace_selector: selectors.LabelSelector | None

    def matches_labels(self, labels: Labels) -> bool:
        return labels.items() >= self.needs and (self.others is None or self.others.matches(labels))

    def matches(self, namespace: str, labels: Labels, namespace_labels: Mapping[str, Labels]) -> bool:
        if namespace not in self.namespaces:
            by_label = self.namespace_selector
            if by_label is None or not by_label.matches(namespace_labels.get(namespace)):
                return False
        return self.matches_labels(labels)


def pod_selector(selector: Obj | None, namespaces: Iterable[str], namespace_selector: Obj | None = None) -> PodSelector:
    """Build a selector of pods.

    None matches nothing and an empty one everything, for `selector` and `namespace_selector`.
    """
    parsed = _parsed(selector)
    needs = [(r.key, min(r.values)) for r in parsed.requirements if r.op in ('=', 'in') and len(r.values) == 1]
    others = parsed if parsed.nothing or len(needs) < len(parsed.requirements) else None
    by_label = None if namespace_selector is None else _parsed(namespace_selector)
    return PodSelector(frozenset(needs), others, frozenset(namespaces), by_label)


def _of_replica(selector: Obj | None, namespaces: Iterable[str], namespace_selector: Obj | None = None) -> PodSelector:
    """Like `pod_selector`, but cached, so that the replicas of a workload share one result."""
    text = orjson.dumps((selector, namespace_selector)).decode()  # orjson's bytes take 4 KiB, however short they are
    return _shared_selector(text, frozenset(namespaces))


@sized_cache(SELECTORS_MAX)
def _shared_selector(text: str, namespaces: frozenset[str]) -> PodSelector:
    selector, namespace_selector = orjson.loads(text)
    return pod_selector(selector, namespaces, namespace_selector)


def _parsed(selector: Obj | None) -> selectors.LabelSelector:
    """Parse a label selector. A broken one, which validation should have stopped, selects nothing."""
    try:
        return selectors.from_label_selector(selector)
    except selectors.SelectorError:
        return selectors.NOTHING


IN_NAMESPACE = ''
"""A key that no label has. It lets a SelectorIndex treat the namespace as one more label."""


class SelectorIndex[K, V]:
    """Entries that select pods. Each is filed under one label that it needs, so a pod is tested against few."""

    def __init__(self) -> None:
        self._filed: dict[K, Label | None] = {}
        self._entries: dict[Label | None, dict[K, V]] = {}

    def __len__(self) -> int:
        return len(self._filed)

    def get(self, key: K) -> V | None:
        return self._entries.get(self._filed.get(key), {}).get(key)

    def put(self, key: K, needs: Iterable[Label], value: V) -> None:
        """Add an entry. `key` must not be in the index yet."""
        label = self._filed[key] = min(needs, key=lambda one: len(self._entries.get(one, ())), default=None)
        self._entries.setdefault(label, {})[key] = value

    def discard(self, key: K) -> None:
        if key in self._filed:
            label = self._filed.pop(key)
            del self._entries[label][key]
            if not self._entries[label]:
                del self._entries[label]

    def candidates(self, labels: Labels) -> list[tuple[K, V]]:
        """The entries that may select a pod with `labels`."""
        entries = self._entries
        if not entries:
            return []
        return [entry for label in (None, *labels.items()) if label in entries for entry in entries[label].items()]


class PodTerm(NamedTuple):
    """One pod-affinity or anti-affinity term."""

    selector: PodSelector
    topology_key: str
    repels: bool
    """Whether this is an anti-affinity term."""
    weight: int
    """1 to 100 for a preferred term, 0 for a required one."""


def parse_pod_terms(affinity: Obj, namespace: str, labels: Labels) -> tuple[PodTerm, ...]:
    """Parse the pod affinity and anti-affinity terms of a pod that has this `namespace` and these `labels`."""
    terms: list[PodTerm] = []
    for kind, repels in (('podAffinity', False), ('podAntiAffinity', True)):
        rules = affinity.get(kind)
        if rules:
            weighted = [(term, 0) for term in rules.get(REQUIRED) or ()]
            weighted += [(one['podAffinityTerm'], int(one['weight'])) for one in rules.get(PREFERRED) or ()]
            terms += [
                PodTerm(_selected(t, namespace, labels), t.get('topologyKey', ''), repels, w) for t, w in weighted
            ]
    return tuple(terms)


def _selected(term: Obj, namespace: str, labels: Labels) -> PodSelector:
    spaces = term.get('namespaces') or ()
    by_label = term.get('namespaceSelector')
    if not spaces and by_label is None:
        spaces = (namespace,)
    chosen = _with_label_keys(term.get('labelSelector'), labels, term)
    return _of_replica(chosen, spaces, by_label)


def _with_label_keys(selector: Obj | None, labels: Labels, term: Obj) -> Obj | None:
    """Merge matchLabelKeys and mismatchLabelKeys: the pod's own value of each key becomes a requirement."""
    same = term.get('matchLabelKeys') or ()
    other = term.get('mismatchLabelKeys') or ()
    if selector is None or not (same or other):
        return selector
    extra = [{'key': k, 'operator': 'In', 'values': [labels[k]]} for k in same if k in labels]
    extra += [{'key': k, 'operator': 'NotIn', 'values': [labels[k]]} for k in other if k in labels]
    return {**selector, 'matchExpressions': [*(selector.get('matchExpressions') or ()), *extra]}


class Spread(NamedTuple):
    """One topology spread constraint."""

    selector: PodSelector
    topology_key: str
    max_skew: int
    hard: bool
    """True for DoNotSchedule, False for ScheduleAnyway."""
    min_domains: int = 1
    honor_affinity: bool = True
    honor_taints: bool = False


def parse_spread(item: Obj, namespace: str, labels: Labels) -> Spread:
    """Parse a topology spread constraint.

    An empty selector counts no pods. Source: podtopologyspread/common.go countPodsMatchSelector.
    """
    chosen = _with_label_keys(item.get('labelSelector'), labels, item)
    return Spread(
        topology_key=item.get('topologyKey', ''),
        max_skew=int(item.get('maxSkew', 1)),
        selector=_of_replica(chosen if chosen and any(chosen.values()) else None, (namespace,)),
        hard=item.get('whenUnsatisfiable', 'DoNotSchedule') == 'DoNotSchedule',
        min_domains=int(item.get('minDomains') or 1),
        honor_affinity=item.get('nodeAffinityPolicy', 'Honor') == 'Honor',
        honor_taints=item.get('nodeTaintsPolicy', 'Ignore') == 'Honor',
    )
