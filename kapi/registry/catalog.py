"""Which kinds are served now: the built-in ones, and those that definitions add and take away at run time."""

from collections.abc import Iterable, Iterator

from kapi.registry.kind import Kind
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import Resource


def version_rank(version: str) -> tuple[int, int, int, str]:
    """Sort key: v2 before v1 before v1beta1 before v1alpha1 before anything else."""
    body = version[1:] if version.startswith('v') else ''
    for rank, word in ((1, 'beta'), (2, 'alpha')):
        major, found, minor = body.partition(word)
        if found and major.isdecimal():
            return (rank, -int(major), -int(minor or 0), version)
    return (0, -int(body), 0, version) if body.isdecimal() else (3, 0, 0, version)


def key_prefix(resource: Resource) -> str:
    """Where objects of this resource live in the store; independent of the version."""
    return f'/registry/{resource.group}/{resource.plural}/' if resource.group else f'/registry/{resource.plural}/'


class Catalog:
    """Kinds by group, version and plural; `generation` grows with every change, so that documents can be cached."""

    def __init__(self, kinds: Iterable[Kind], gates: Gates = DEFAULT) -> None:
        self.gates = gates
        self._kinds: dict[tuple[str, str, str], Kind] = {}
        self._stored: dict[str, dict[tuple[str, str], Kind]] = {}
        """The kinds by their key prefix in the store, and then by group and version."""
        self._named: dict[tuple[str, str, str], Kind] = {}
        """The kinds by group, version and kind name; filled on demand."""
        self.generation = 0
        for kind in kinds:
            self.add(kind)

    def add(self, kind: Kind) -> None:
        r = kind.resource
        kind = kind.under(self.gates)
        self._kinds[r.group, r.version, r.plural] = kind
        self._stored.setdefault(key_prefix(kind.storage or r), {})[r.group, r.version] = kind
        self._named.clear()
        self.generation += 1

    def remove(self, resource: Resource) -> None:
        kind = self._kinds.pop((resource.group, resource.version, resource.plural), None)
        if kind is not None:
            prefix = key_prefix(kind.storage or kind.resource)
            del self._stored[prefix][resource.group, resource.version]
            if not self._stored[prefix]:
                del self._stored[prefix]
        self._named.clear()
        self.generation += 1

    def find(self, group: str, version: str, plural: str) -> Kind | None:
        return self._kinds.get((group, version, plural))

    def equivalents(self, kind: Kind) -> tuple[Kind, ...]:
        """All kinds that show the objects of this one: other versions, and events in both their groups."""
        return tuple(self._stored.get(key_prefix(kind.storage or kind.resource), {}).values())

    def by_kind(self, group: str, version: str, kind: str) -> Kind | None:
        if not self._named:
            self._named = {(g, v, k.resource.kind): k for (g, v, _), k in reversed(self._kinds.items())}
        return self._named.get((group, version, kind))

    def stores(self, prefix: str) -> bool:
        """Whether a served kind keeps its objects under this key prefix."""
        return prefix in self._stored

    def serves(self, group: str, version: str) -> bool:
        return any(g == group and v == version for g, v, _ in self._kinds)

    def __iter__(self) -> Iterator[Kind]:
        return iter(list(self._kinds.values()))
