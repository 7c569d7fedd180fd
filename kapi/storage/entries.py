"""The contents of the watch cache: a `CacheEntry` for each version of an object, and a `CacheEvent` for each change."""

import weakref
from collections.abc import Callable
from functools import lru_cache
from typing import Literal

import orjson

from kapi.storage.base import Versioned
from kapi.storage.codec import stamp, unstamp
from kcore.meta.objects import Obj, get_path

EventType = Literal['ADDED', 'MODIFIED', 'DELETED']
VIEWS_MAX = 16
"""The most converted forms that are cached of one custom resource."""
EntryRenderer = Callable[['CacheEntry'], bytes]
"""A function that renders an entry in another form, for example as a Table row."""
FieldPath = str | Callable[[Obj], str]
"""A dotted path, or a function that computes the field."""


class CacheEntry:
    """One version of one object. It holds one text, the stored or the served one, and other forms on demand."""

    __slots__ = ('_fields', '_labels', '_obj', '_served', '_value', '_views', 'key', 'known_raw', 'rv', 'size')

    def __init__(self, key: str, value: bytes, rv: int) -> None:
        self.key = key
        self.rv = rv
        self.size = len(value)
        self._value: bytes | None = value
        self.known_raw = b''
        """`raw`, or empty before its first use, which copies the whole text."""
        self._labels: dict[str, str] | None = None
        self._fields: dict[FieldPath, str] | None = None
        self._obj: Obj | None = None
        self._views: dict[str, bytes] | None = None
        self._served: dict[object, CacheEntry | None] | None = None
        """The converted entry for each view.

        None stands for this entry itself, because a reference cycle would keep it in memory until the garbage collector
        runs.
        """

    @property
    def raw(self) -> bytes:
        """The object's JSON with its resourceVersion. All readers share it."""
        value = self._value
        if value is not None:
            self.known_raw = stamp(value, self.rv)
            self._value = None  # last, because the recorder's thread reads `value`
        return self.known_raw

    @property
    def value(self) -> bytes:
        """The JSON as it is stored, without resourceVersion."""
        value = self._value
        return unstamp(self.known_raw, self.rv) if value is None else value

    def starts_with(self, prefixes: tuple[bytes, ...]) -> bool:
        """Whether the JSON has one of these prefixes, which must end before its metadata. It copies nothing."""
        return (self._value or self.known_raw).startswith(prefixes)

    @property
    def obj(self) -> Obj:
        """The decoded object, with resourceVersion. Shared: never change it."""
        obj = self._obj
        if obj is None:
            obj = self._obj = orjson.loads(self.raw)
        return obj

    def glance(self) -> Obj:
        """The decoded object for a brief use, as in a scan of many entries.

        Unlike `obj` it is not kept, because it takes several times the text's memory.
        """
        return self._obj or _decode_recent(self)

    @property
    def labels(self) -> dict[str, str]:
        if self._labels is None:
            self._labels = self.glance()['metadata'].get('labels') or {}
        return self._labels

    def field(self, path: FieldPath) -> str:
        """A field as selectors compare it: empty when absent, `true` or `false` for booleans."""
        if self._fields is None:
            self._fields = {}
        text = self._fields.get(path)
        if text is None:
            value = get_path(self.glance(), path) if isinstance(path, str) else path(self.glance())
            if value is None:
                text = ''
            elif isinstance(value, bool):
                text = str(value).lower()
            else:
                text = str(value)
            self._fields[path] = text
        return text

    @property
    def decoded(self) -> Obj:
        """A fresh object of the stored value alone, without resourceVersion."""
        obj: Obj = orjson.loads(self.value)
        return obj

    @property
    def versioned(self) -> Versioned:
        return Versioned(self.key, self.value, self.rv)

    def rendered(self, name: str) -> bytes | None:
        """The rendered form that `view` has cached under this name, if any."""
        return None if self._views is None else self._views.get(name)

    def view(self, name: str, render: EntryRenderer) -> bytes:
        """Render the entry with `render`, and cache the result under `name`."""
        views = self._views
        if views is None:
            views = self._views = {}
        found = views.get(name)
        if found is None:
            found = views[name] = render(self)
        return found

    def served_as(self, view: object) -> CacheEntry | None:
        """The converted entry that `keep_served` stored for this view, if any."""
        served = self._served
        return None if served is None or view not in served else served[view] or self

    def keep_served(self, view: object, entry: CacheEntry) -> None:
        """Remember how this entry looks in another version.

        A view that is a dead weak reference is forgotten, and so is the oldest beyond VIEWS_MAX.
        """
        served = self._served = {
            other: form
            for other, form in (self._served or {}).items()
            if not isinstance(other, weakref.ref) or other() is not None
        }
        if len(served) >= VIEWS_MAX:
            del served[next(iter(served))]
        served[view] = None if entry is self else entry

    def shed(self) -> None:
        """Free the forms that can be rebuilt from the text, because a newer version has replaced this one."""
        self._obj = self._views = self._labels = self._fields = None
        for entry in (self._served or {}).values():
            if entry is not None:
                entry.shed()


@lru_cache(2)
def _decode_recent(entry: CacheEntry) -> Obj:
    """Decode an entry through a small cache, because selectors read several fields of the two versions of an event."""
    obj: Obj = orjson.loads(entry.raw)
    return obj


class CacheEvent:
    """One change of one object; `entry` is the new version, or for a deletion the last one under the new revision."""

    __slots__ = ('_gone', 'entry', 'prev', 'rv', 'size', 'type')

    def __init__(self, kind: EventType, entry: CacheEntry, prev: CacheEntry | None) -> None:
        self.type = kind
        self.entry = entry
        self.prev = prev
        self.rv = entry.rv
        self.size = entry.size + (prev.size if prev is not None else 0)
        """The stored size in bytes of the new and the previous version together."""
        self._gone: CacheEntry | None = None

    @property
    def gone(self) -> CacheEntry:
        """The previous version under this event's revision: what a watcher sees when an object leaves its selector."""
        if self.type == 'DELETED' or self.prev is None:
            return self.entry
        if self._gone is None:
            self._gone = CacheEntry(self.prev.key, self.prev.value, self.rv)
        return self._gone


def encode_watch_event(kind: str, body: bytes) -> bytes:
    """Encode a watch event as one line of JSON."""
    return b'{"type":"%b","object":%b}\n' % (kind.encode(), body)


def within(scope: str, key: str) -> bool:
    """Whether a key lies in a scope, which is a prefix that ends in a slash, or the key of one object."""
    return key == scope or (key.startswith(scope) and scope[-1] == '/')
