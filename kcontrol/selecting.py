"""Indexes that find the objects which a selector matches, and the selectors which match an object."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial

from kcontrol.controller import Ctx, Watching
from kcontrol.scheduler.terms import IN_NAMESPACE, SelectorIndex
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, key_of, labels_of, namespace_of, split_key
from kcore.meta.selectors import LabelSelector

LABEL_INDEX = 'label'
SelectorOf = Callable[[Obj], LabelSelector]


def objects_matching(c: Ctx, r: Resource, namespace: str, selector: LabelSelector) -> list[Obj]:
    """The cached objects that a selector matches. `namespace` is empty for a cluster-scoped resource."""
    terms = _terms(namespace, selector.needs)
    if terms:
        store = c.informer(r).store
        store.add_indexer(LABEL_INDEX, by_label)
        candidates = store.by_index(LABEL_INDEX, min(terms, key=partial(store.count, LABEL_INDEX)))
    else:
        candidates = [] if selector.nothing else c.in_namespace(r, namespace)
    if len(terms) == len(selector.requirements) <= 1:
        return candidates
    return [obj for obj in candidates if selector.matches(labels_of(obj))]


def by_label(obj: Obj) -> list[str]:
    """The index function of LABEL_INDEX. `objects_matching` builds an undeclared index at its first use."""
    return _terms(namespace_of(obj), labels_of(obj).items())


def _terms(namespace: str, labels: Iterable[tuple[str, str]]) -> list[str]:
    return [f'{namespace}/{key}={value}' for key, value in labels]


class SelectorsByKey:
    """The selectors of objects, by the objects' keys."""

    def __init__(self) -> None:
        self._index: SelectorIndex[str, tuple[str, LabelSelector]] = SelectorIndex()

    def __len__(self) -> int:
        return len(self._index)

    def put(self, key: str, selector: LabelSelector | None) -> None:
        self._index.discard(key)
        if selector is not None and not selector.nothing:
            namespace = split_key(key)[0]
            self._index.put(key, [*selector.needs, (IN_NAMESPACE, namespace)], (namespace, selector))

    def selecting(self, objects: Iterable[Obj | None]) -> Iterator[str]:
        """The keys of the selectors that match one of `objects` in their namespace. A key may repeat."""
        for obj in filter(None, objects):
            namespace = namespace_of(obj)
            labels = labels_of(obj)
            for key, (home, selector) in self._index.candidates({**labels, IN_NAMESPACE: namespace}):
                if home == namespace and selector.matches(labels):
                    yield key


def keys_selecting(c: Ctx, r: Resource, selector_of: SelectorOf, *objects: Obj | None) -> Iterable[str]:
    """Keys of the objects of `r` that select one of `objects` in their namespace. A key may repeat."""
    indexes: dict[Resource, SelectorsByKey] = c.state.setdefault('selectors', {})
    index = indexes.get(r)
    if index is None:
        made = index = indexes[r] = SelectorsByKey()
        c.informer(r).on_change(lambda old, new: made.put(key_of(new or old or {}), selector_of(new) if new else None))
    return index.selecting(objects) if index else ()


def watch_for_index(r: Resource, selector_of: SelectorOf) -> Watching:
    """A watch that builds the index of `keys_selecting` in steps at the controller's start, not at its first use.

    It must precede the watches that use the index.
    """

    def put(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
        indexes: dict[Resource, SelectorsByKey] = c.state.setdefault('selectors', {})
        if r not in indexes:
            indexes[r] = SelectorsByKey()
        indexes[r].put(key_of(new or old or {}), selector_of(new) if new else None)
        return ()

    return Watching(r, put)
