"""Running counts of pods by node and by topology domain, with one `Tally` for each distinct selection of pods.

Inter-pod affinity and topology spread ask "how many pods that match S are in each zone?". A tally is filled once and
then follows each pod that comes or goes. *Matching* tallies count the pods that a term of the incoming pod selects.
*Held* tallies count the pods that carry a term themselves (symmetric anti-affinity).
"""

from collections import OrderedDict
from collections.abc import Collection, Mapping
from typing import NamedTuple

from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import Column, NodeSet
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import NodeTable
from kcontrol.scheduler.terms import Label, Labels, PodSelector, PodTerm, SelectorIndex

TALLIES_MAX = 1_024
"""The most pod counts by selector that are kept. The least recently used is dropped, and recounted when needed."""
VIEWS_MAX = 16
"""The most sums by topology domain that one tally keeps. The oldest is dropped."""


class Question(NamedTuple):
    """Selects the pods that match all of `selectors`; with `living`, only those not being deleted (topology spread)."""

    selectors: tuple[PodSelector, ...]
    living: bool = False

    @property
    def needs(self) -> list[Label]:
        return [label for selector in self.selectors for label in selector.needs]

    def counts(self, pod: PodInfo, namespaces: Mapping[str, Labels]) -> bool:
        if self.living and pod.deleting:
            return False
        return all(s.matches(pod.namespace, pod.labels, namespaces) for s in self.selectors)


class Domains:
    """A tally summed by the values of the node label `key`. Only pods on `eligible` nodes count."""

    __slots__ = ('_behind', 'column', 'counts', 'eligible', 'key')

    def __init__(self, key: str, eligible: NodeSet) -> None:
        self.key = key
        self.eligible = eligible
        self.counts: dict[str, int] = {}
        """The number of pods for each value of the label, without zeros."""
        self.column = Column()
        """For each node, the number of counted pods in its topology domain."""
        self._behind: dict[str, int] = {}
        """For each changed label value, the old count that `column` still has."""

    def add(self, node: NodeInfo, amount: int) -> None:
        value = node.labels.get(self.key)
        if value is not None and self.eligible >> node.slot & 1:
            self._behind.setdefault(value, self.counts.get(value, 0))
            _bump(self.counts, value, amount)

    def refresh(self, table: NodeTable) -> None:
        nodes = table.labels.by_value(self.key)
        for value, old in self._behind.items():
            self.column.change(nodes[value], old, self.counts.get(value, 0))
        self._behind.clear()


class Tally:
    __slots__ = ('_layout', '_table', '_views', 'per_node')

    def __init__(self, table: NodeTable) -> None:
        self.per_node: dict[str, int] = {}
        """The number of pods on each node, without zeros. It includes nodes that do not exist."""
        self._table = table
        self._layout = table.layout
        self._views: list[Domains] = []

    def add(self, name: str, amount: int) -> None:
        _bump(self.per_node, name, amount)
        node = self._table.by_name.get(name) if self._layout == self._table.layout else None
        if node is not None:
            for view in self._views:
                view.add(node, amount)

    def by_domain(self, key: str, eligible: NodeSet) -> Domains:
        """The tally summed by the node label `key`. The node table must be refreshed first."""
        table = self._table
        if self._layout != table.layout:
            self._layout = table.layout
            self._views = []
        for view in self._views:
            if view.key == key and view.eligible == eligible:
                break
        else:
            view = Domains(key, eligible)
            self._views = [view, *self._views][:VIEWS_MAX]
            for name, amount in self.per_node.items():
                node = table.by_name.get(name)
                if node is not None:
                    view.add(node, amount)
        view.refresh(table)
        return view


def _bump(counts: dict[str, int], key: str, amount: int) -> None:
    total = counts.get(key, 0) + amount
    if total:
        counts[key] = total
    else:
        del counts[key]


class Tallies:
    """All tallies over the placed `pods`, which are keyed by uid."""

    def __init__(self, table: NodeTable, pods: Mapping[str, PodInfo], namespaces: Mapping[str, Labels]) -> None:
        self._table = table
        self._pods = pods
        self._namespaces = namespaces
        self._labelled: dict[Label, set[str]] = {}
        self._recent: OrderedDict[Question, Tally] = OrderedDict()
        self._matching = SelectorIndex[Question, Tally]()
        self._held = SelectorIndex[PodTerm, Tally]()

    def count(self, pod: PodInfo, amount: int) -> None:
        """Update the tallies for a pod that came to (`amount` 1) or left (-1) its node."""
        extinct: set[Label] = set()
        for label in pod.labels.items():
            uids = self._labelled.setdefault(label, set())
            uids ^= {pod.uid}
            if not uids:
                del self._labelled[label]
                extinct.add(label)
        for question, tally in self._matching.candidates(pod.labels):
            if extinct and not extinct.isdisjoint(question.needs):
                self._drop(question)  # its workload is probably gone, and an empty tally is free to make again
            elif question.counts(pod, self._namespaces):
                tally.add(pod.node, amount)
        for term in pod.terms:
            held = self._held.get(term)
            if held is None:
                held = Tally(self._table)
                self._held.put(term, term.selector.needs, held)
            held.add(pod.node, amount)
            if not held.per_node:
                self._held.discard(term)

    def matching(self, question: Question) -> Tally:
        """The running count of the pods that `question` selects.

        A new one costs a pass over the pods with its rarest label.
        """
        tally = self._recent.get(question)
        if tally is not None:
            self._recent.move_to_end(question)
            return tally
        tally = self._recent[question] = Tally(self._table)
        needs = question.needs
        self._matching.put(question, needs, tally)
        having: list[Collection[str]] = [self._labelled.get(label, ()) for label in needs]
        uids = min(having or [self._pods], key=len)
        for pod in map(self._pods.__getitem__, uids):
            if question.counts(pod, self._namespaces):
                tally.add(pod.node, 1)
        if len(self._recent) > TALLIES_MAX:
            self._drop(next(iter(self._recent)))
        return tally

    def selecting(self, pod: PodInfo) -> list[tuple[PodTerm, Tally]]:
        """The affinity terms of placed pods that select `pod`, each with the tally of the pods that have the term."""
        found = self._held.candidates(pod.labels)
        return [pair for pair in found if pair[0].selector.matches(pod.namespace, pod.labels, self._namespaces)]

    def namespaces_changed(self) -> None:
        for question in [q for q in self._recent if any(s.namespace_selector for s in q.selectors)]:
            self._drop(question)

    def _drop(self, question: Question) -> None:
        del self._recent[question]
        self._matching.discard(question)
