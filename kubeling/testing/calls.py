"""The API requests of the code under test, and the least RBAC role that allows them."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, TypedDict, Unpack

from kapi.faults.rule import MatchedRequest, RequestMatch
from kcore import goyaml
from kubeling.testing.errors import UsageError, as_usage


class Filter(TypedDict, total=False):
    """The keyword arguments that select calls. See `kapi.faults.rule.RequestMatch`."""

    verb: str | Sequence[str]
    resource: str | Sequence[str]
    namespace: str
    name: str
    user: str
    user_agent: str


def match_of(given: Filter) -> RequestMatch:
    rest: dict[str, Any] = dict(given)
    unknown = sorted(rest.keys() - Filter.__annotations__.keys())
    if unknown:
        raise UsageError(
            f'unknown argument {unknown[0]!r}; requests are selected by {", ".join(Filter.__annotations__)}'
        )
    verbs, resources = (
        (v,) if isinstance(v, str) else tuple(v) for v in (rest.pop('verb', ()), rest.pop('resource', ()))
    )
    with as_usage():
        return RequestMatch(verbs, resources, **rest)


@dataclass(slots=True)
class Call:
    """One API request of the code under test."""

    time: datetime
    verb: str
    resource: str
    """The resource as RBAC names it: `pods` or `pods/status`."""
    namespace: str
    name: str
    request: MatchedRequest = field(repr=False)
    created: bool = field(default=False, repr=False)
    """A patch or an update that created its object, which needs the right to create."""
    status: int = field(default=0, repr=False, compare=False)
    """The HTTP status of the answer. It is 0 until the answer is complete."""
    message: str = field(default='', repr=False, compare=False)
    """The text of the error, if the request failed."""
    warnings: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The warnings in the answer."""

    @property
    def user(self) -> str:
        return self.request.user

    @staticmethod
    def of(time: datetime, request: MatchedRequest) -> Call:
        info = request.info
        return Call(
            time, info.verb, f'{info.plural}/{info.subresource}'.rstrip('/'), info.namespace, info.name, request
        )


class Role(dict[str, Any]):
    """A manifest that prints as YAML."""

    def __str__(self) -> str:
        return goyaml.dump(dict(self), sort_keys=False)


class Calls(list[Call]):
    def __init__(self, calls: Iterable[Call] = (), check: Callable[[RequestMatch], None] | None = None) -> None:
        """Wrap a list of calls. `check` is called with the selection of each `where`."""
        super().__init__(calls)
        self._check = check

    def where(self, **selection: Unpack[Filter]) -> Calls:
        matches = match_of(selection)
        if self._check:
            self._check(matches)
        return Calls((call for call in self if matches(call.request)), self._check)

    def role(self, name: str = 'operator') -> Role:
        """A Role if all calls stayed in one namespace, and a ClusterRole otherwise."""
        verbs: dict[tuple[str, str], set[str]] = {}
        for call in self:
            needed = {call.verb, 'create'} if call.created else {call.verb}
            verbs.setdefault((call.request.info.group, call.resource), set()).update(needed)
        resources: dict[tuple[str, tuple[str, ...]], list[str]] = {}
        for (group, resource), used in sorted(verbs.items()):
            resources.setdefault((group, tuple(sorted(used))), []).append(resource)
        namespaces = {call.namespace for call in self}
        scope = {'namespace': namespaces.pop()} if len(namespaces) == 1 and '' not in namespaces else {}
        return Role(
            apiVersion='rbac.authorization.k8s.io/v1',
            kind='Role' if scope else 'ClusterRole',
            metadata={'name': name, **scope},
            rules=[{'apiGroups': [g], 'resources': names, 'verbs': list(v)} for (g, v), names in resources.items()],
        )

    def __str__(self) -> str:
        counts = Counter(f'{call.verb} {call.resource}' for call in self)
        return '\n'.join(f'{count:6} {what}' for what, count in counts.most_common())
