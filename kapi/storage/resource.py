"""The cached objects of one resource, with their index, recent changes and watchers."""

from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Iterator

from kapi.storage.base import Event
from kapi.storage.entries import CacheEntry, CacheEvent
from kapi.storage.history import WatchHistory
from kapi.storage.scans import map_entries
from kapi.storage.watchers import Hub, WatchFilter
from kcore.pacing import SharedPacer

NODE_NAME = 'spec.nodeName'
"""The only field that the cache indexes, because every node lists its own pods."""
_LAST = '\U0010ffff'


class ResourceCache:
    """One resource: entries by key, keys in order, recent events, watchers."""

    def __init__(self, prefix: str, history: WatchHistory) -> None:
        self.prefix = prefix
        self.entries: dict[str, CacheEntry] = {}
        self.coming: dict[str, CacheEntry] = {}
        """Entries of versions that the store has, and whose events have not arrived yet."""
        self.keys: list[str] = []
        self.hub = Hub()
        self.history = history
        self.changes = 0
        """A counter of the resource's changes. Data derived from the entries stay valid until it grows."""
        self.loads = 0
        """How often all entries were replaced. The history has no events for that."""
        self.lists = SharedPacer()
        """Spreads long lists over iterations. Those that have waited for the same read of the store wake together."""
        self._by_node: dict[str, set[str]] | None = None
        """The keys of the objects on each node; built at the first use."""

    def range(self, prefix: str, after: str = '') -> list[str]:
        """Keys under `prefix`, in order."""
        if prefix == self.prefix and not after:
            return self.keys
        lo = bisect_right(self.keys, after) if after > prefix else bisect_left(self.keys, prefix)
        return self.keys[lo : bisect_left(self.keys, prefix + _LAST)]

    def select(self, prefix: str) -> Iterator[CacheEntry]:
        entries = self.entries
        return (entries[k] for k in self.range(prefix))

    async def prepare(self, only: WatchFilter | None) -> None:
        """Decode, with pauses, what `candidates` will need to build its index for this filter."""
        if self._by_node is None and only is not None and only.path == NODE_NAME:
            await map_entries(lambda entry: entry.field(NODE_NAME), [*self.entries.values()])

    def candidates(self, scope: str, only: WatchFilter | None, after: str = '') -> list[str]:
        """A sorted superset of the keys that the filter selects. `scope` may be the key of one object."""
        if not scope.endswith('/'):
            return [scope] if scope in self.entries and scope > after else []
        if only is None or only.path != NODE_NAME:
            return self.range(scope, after)
        if self._by_node is None:
            self._by_node = defaultdict(set)
            for key, entry in self.entries.items():
                self._by_node[entry.field(NODE_NAME)].add(key)
        return sorted(key for key in self._by_node.get(only.value, ()) if key.startswith(scope) and key > after)

    def replace(self, entries: dict[str, CacheEntry]) -> None:
        self.entries = entries
        self.keys = sorted(entries)
        self._by_node = None
        self.coming.clear()
        self.loads += 1
        self.changes += 1

    def apply(self, event: Event) -> int:
        """Apply a change. Returns the number of watchers that were notified."""
        prev = self.entries.get(event.key)
        if event.deleted:
            if prev is None:
                return 0
            del self.entries[event.key]
            del self.keys[bisect_left(self.keys, event.key)]
            change = CacheEvent('DELETED', CacheEntry(event.key, event.value or prev.value, event.rv), prev)
        else:
            entry = self.coming.pop(event.key, None)
            if entry is None or entry.rv != event.rv or entry.value != event.value:
                entry = CacheEntry(event.key, event.value, event.rv)
            if prev is None:
                insort(self.keys, event.key)
            self.entries[event.key] = entry
            change = CacheEvent('MODIFIED' if prev is not None else 'ADDED', entry, prev)
        self.changes += 1
        self.history.add(change)
        if self._by_node is not None:
            _reindex(self._by_node, change)
        end = event.key.find('/', len(self.prefix)) + 1
        scopes = (self.prefix, event.key[:end], event.key) if end else (self.prefix, event.key)
        notified = self.hub.publish(change, scopes)
        if prev is not None:
            prev.shed()
        if event.deleted:  # no newer version will come and shed it, and the history counts only its text
            change.entry.shed()
        return notified


def _reindex(by_node: dict[str, set[str]], change: CacheEvent) -> None:
    if change.prev is not None:
        node = change.prev.field(NODE_NAME)
        by_node[node].discard(change.prev.key)
        if not by_node[node]:
            del by_node[node]
    if change.type != 'DELETED':
        by_node[change.entry.field(NODE_NAME)].add(change.entry.key)
