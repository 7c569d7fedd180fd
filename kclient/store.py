"""The cache of an informer. Pure."""

from collections.abc import Callable, Iterable, Iterator, KeysView, Mapping

from kcore.meta.objects import Obj, key_of

Objects = list[Obj]
IndexFn = Callable[[Obj], Iterable[str]]


class Store:
    """Objects by key, with indexes. What it hands out is shared: read-only."""

    def __init__(self, indexers: Mapping[str, IndexFn]) -> None:
        self._objects: dict[str, Obj] = {}
        self._indexers: dict[str, IndexFn] = dict(indexers)
        self._indexes: dict[str, dict[str, dict[str, None]]] = {name: {} for name in indexers}
        self.changes = 0
        """How often an object was stored or removed."""

    def get(self, key: str) -> Obj | None:
        return self._objects.get(key)

    def list(self) -> Objects:
        return [*self._objects.values()]

    def keys(self) -> KeysView[str]:
        return self._objects.keys()

    def __len__(self) -> int:
        return len(self._objects)

    def __iter__(self) -> Iterator[str]:
        """Iterate over the keys."""
        return iter(self._objects)

    def by_index(self, name: str, value: str) -> Objects:
        """Objects for which indexer `name` yields `value`. Raises KeyError for an unknown index."""
        return [self._objects[key] for key in self._indexes[name].get(value, ())]

    def count(self, name: str, value: str) -> int:
        """The length of `by_index`, in constant time."""
        return len(self._indexes[name].get(value, ()))

    def add_indexer(self, name: str, fn: IndexFn) -> None:
        """Add an index, unless one has this name, and index the objects already stored."""
        if name in self._indexers:
            return
        self._indexers[name] = fn
        self._indexes[name] = {}
        for key, obj in self._objects.items():
            self._enter(name, key, obj)

    def put(self, obj: Obj) -> Obj | None:
        """Store an object, and return the one that it replaces."""
        key = key_of(obj)
        old = self._objects.get(key)
        if old is not None:
            self._unindex(key, old)
        self._objects[key] = obj
        self.changes += 1
        for name in self._indexers:
            self._enter(name, key, obj)
        return old

    def remove(self, key: str) -> Obj | None:
        old = self._objects.pop(key, None)
        if old is not None:
            self.changes += 1
            self._unindex(key, old)
        return old

    def _enter(self, name: str, key: str, obj: Obj) -> None:
        for value in self._indexers[name](obj):
            self._indexes[name].setdefault(value, {})[key] = None

    def _unindex(self, key: str, obj: Obj) -> None:
        for name, fn in self._indexers.items():
            index = self._indexes[name]
            for value in fn(obj):
                keys = index.get(value)
                if keys is not None:
                    keys.pop(key, None)
                    if not keys:
                        del index[value]
