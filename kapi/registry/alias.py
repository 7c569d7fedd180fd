"""Converts between a stored built-in kind and its aliases, which serve the same objects in another group or version.

Everything below the handlers (strategy, admission, storage, cache) knows only the stored kind; a view is converted
on its way in and out. The converted bytes of an entry are made once and shared by its readers.
"""

from kapi.registry.encoding import dry_run_value
from kapi.registry.kind import Kind
from kapi.storage.entries import CacheEntry
from kcore.meta.objects import Obj


def stored_kind(kind: Kind) -> Kind:
    """The kind in which the objects of `kind` are validated and stored."""
    return kind if kind.alias is None else kind.alias.stored


def to_stored(kind: Kind, obj: Obj) -> Obj:
    return obj if kind.alias is None else kind.alias.to_stored(obj)


def to_served(kind: Kind, obj: Obj) -> Obj:
    return obj if kind.alias is None else kind.alias.to_served(obj)


def served_entry(kind: Kind, entry: CacheEntry) -> CacheEntry:
    """The cache entry converted to the group and version of `kind`."""
    alias = kind.alias
    if kind.conversion is not None:
        return kind.conversion.seen(entry) or entry
    if alias is None:
        return entry
    version = kind.resource.api_version
    served = entry.served_as(version)
    if served is None:
        served = CacheEntry(
            entry.key,
            dry_run_value(
                alias.to_served(entry.obj if entry.rv else entry.decoded), 'selfLink' if entry.rv else 'resourceVersion'
            ),
            entry.rv,
        )
        entry.keep_served(version, served)
    return served
