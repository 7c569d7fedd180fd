"""Running sums over the LocalVolumes, so that a new volume costs the same in a full store as in an empty one. Pure."""

from collections import Counter

from kcore.meta.objects import Obj, name_of, status_of


class Usage:
    def __init__(self) -> None:
        self.taken = Counter[str]()
        """The bytes of each store that its volumes take or were promised."""
        self.in_store = Counter[str]()
        """The number of volumes in each store."""
        self.on_node = Counter[str]()
        """The number of volumes on each node."""
        self._shown: dict[str, tuple[str, int]] = {}
        """The store and bytes of each LocalVolume of the cache."""
        self._promised: dict[str, tuple[str, int]] = {}
        """The store and bytes of each LocalVolume whose last write the cache does not show yet."""

    def changed(self, old: Obj | None, new: Obj | None) -> None:
        """Update the sums for a changed LocalVolume. This is an informer's handler."""
        for local, step in ((old, -1), (new, 1)):
            if local is not None:
                _add(self.in_store, local['spec']['store'], step)
                _add(self.on_node, local['spec']['nodeName'], step)
        name = name_of(new or old or {})
        self._count(name, -1)
        if new is None:
            del self._shown[name]
        else:
            self._shown[name] = new['spec']['store'], _bytes(new)
        if name in self._promised and (new is None or self._promised[name][1] <= new['spec']['size']):
            del self._promised[name]
        self._count(name, 1)

    def promise(self, name: str, store: str, size: int) -> None:
        """Count a LocalVolume with the size that was just written, until the cache shows that."""
        if name not in self._shown or self._shown[name][1] < size:
            self._count(name, -1)
            self._promised[name] = store, size
            self._count(name, 1)

    def others(self, store: str, name: str) -> int:
        """The bytes of a store that are taken, apart from the volume `name`."""
        where, size = self._counted(name)
        return self.taken[store] - (size if where == store else 0)

    def _counted(self, name: str) -> tuple[str, int]:
        return self._promised.get(name) or self._shown.get(name) or ('', 0)

    def _count(self, name: str, sign: int) -> None:
        store, size = self._counted(name)
        _add(self.taken, store, sign * size)


def _bytes(local: Obj) -> int:
    """The bytes that a LocalVolume takes of its store. A snapshot cannot grow, so only its actual use counts."""
    return int(status_of(local).get('used', 0) if local['spec'].get('snapshot') else local['spec']['size'])


def _add(counts: Counter[str], key: str, amount: int) -> None:
    counts[key] += amount
    if not counts[key]:
        del counts[key]
