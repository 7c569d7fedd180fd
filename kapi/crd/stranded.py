"""Custom resources that are stored in a version which their definition no longer has.

Kubernetes cannot decode them, so their GET and all lists of their kind fail. Here they stay readable, and a write
migrates them. Until then each request for the kind gets a warning, and a strict run fails.
"""

from collections.abc import Iterable

from kapi.storage.resource import ResourceCache
from kcore.meta.objects import Obj, key_of


class Stranded:
    """Finds such objects of one definition. It looks once, since later writes use the storage version."""

    def __init__(self, cached: ResourceCache, kind: str, api_versions: Iterable[str]) -> None:
        self._cached = cached
        self._defined = frozenset(api_versions)
        # Every stored value begins with its type, so only unusual ones need decoding.
        usual = tuple(f'{{"kind":"{kind}","apiVersion":"{api_version}"'.encode() for api_version in self._defined)
        self._suspects = [key for key, entry in cached.entries.items() if not entry.starts_with(usual)]

    def example(self) -> Obj | None:
        """One that is neither migrated nor deleted yet."""
        while self._suspects:
            entry = self._cached.entries.get(self._suspects[-1])
            if entry is not None and str(entry.obj.get('apiVersion')) not in self._defined:
                return entry.obj
            self._suspects.pop()
        return None


def warning(obj: Obj) -> str:
    return (
        f'{key_of(obj)} is stored as {obj.get("apiVersion")}, which its CustomResourceDefinition no longer has. '
        'Kubernetes could not read it or list its kind. Rewrite all objects before you remove a version.'
    )


def manager_warning(obj: Obj, entry: Obj) -> str:
    """The warning for an apply to an object whose managedFields have this entry of a removed version."""
    return (
        f'the field manager {entry.get("manager")} of {key_of(obj)} used {entry.get("apiVersion")}, which the '
        'CustomResourceDefinition no longer has. Kubernetes would refuse this apply with 500. '
        'Remove such entries from metadata.managedFields before you remove a version.'
    )
