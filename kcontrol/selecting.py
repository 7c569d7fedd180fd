"""Which objects a selector has, and which selectors have an object: by indexes, not by a walk over the namespace."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial

from kcontrol.controller import Ctx
from kcontrol.scheduler.terms import IN_NAMESPACE, SelectorIndex
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of, labels_of, namespace_of
from kcore.meta.selectors import LabelSelector

LABEL_INDEX = 'label'
SelectorOf = Callable[[Obj], LabelSelector]
_Selectors = SelectorIndex[str, tuple[str, LabelSelector]]
"""By key: the namespace and the selector."""


def selected(c: Ctx, r: Resource, namespace: str, selector: LabelSelector) -> list[Obj]:
    """namespace: empty for a cluster-scoped resource."""
    if terms := _terms(namespace, selector.needs):
        store = c.informers.get(r, indexers={LABEL_INDEX: _by_label}).store
        candidates = store.by_index(LABEL_INDEX, min(terms, key=partial(store.count, LABEL_INDEX)))
    else:
        candidates = [] if selector.nothing else c.in_namespace(r, namespace)
    if len(terms) == len(selector.requirements) <= 1:
        return candidates
    return [obj for obj in candidates if selector.matches(labels_of(obj))]


def _by_label(obj: Obj) -> list[str]:
    return _terms(namespace_of(obj), labels_of(obj).items())


def _terms(namespace: str, labels: Iterable[tuple[str, str]]) -> list[str]:
    return [f'{namespace}/{key}={value}' for key, value in labels]


def selecting(c: Ctx, r: Resource, selector_of: SelectorOf, *objects: Obj | None) -> Iterator[str]:
    """Keys of the objects of `r` that select one of `objects` in their namespace. A key may repeat."""
    indexes: dict[Resource, _Selectors] = c.state.setdefault('selectors', {})
    if (index := indexes.get(r)) is None:
        index = indexes[r] = SelectorIndex()
        c.informer(r).on_change(partial(_file, index, selector_of))
    for obj in filter(None, objects):
        namespace, labels = namespace_of(obj), labels_of(obj)
        for key, (home, selector) in index.candidates({**labels, IN_NAMESPACE: namespace}):
            if home == namespace and selector.matches(labels):
                yield key


def _file(index: _Selectors, selector_of: SelectorOf, old: Obj | None, new: Obj | None) -> None:
    index.discard(key := key_of(new or old or {}))
    if new is not None and not (selector := selector_of(new)).nothing:
        index.put(key, [*selector.needs, (IN_NAMESPACE, namespace_of(new))], (namespace_of(new), selector))
