"""Asks the authorizers in order. The first that has an opinion decides; if none has, the request is denied."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple, Protocol

from kapi.authn.user import User
from kapi.errors import Forbidden
from kcore.meta.gvk import Resource


class AccessRequest(NamedTuple):
    """What to authorize: may `user` do `verb` on this resource? `path` is set for requests without a resource."""

    user: User
    verb: str
    group: str = ''
    version: str = ''
    resource: str = ''
    subresource: str = ''
    namespace: str = ''
    name: str = ''
    path: str = ''
    field_selector: str = ''
    """The field selector of a list, watch or deletecollection."""

    @property
    def full_resource(self) -> str:
        return f'{self.resource}/{self.subresource}' if self.subresource else self.resource


@dataclass(frozen=True, slots=True)
class Decision:
    verdict: Literal['allow', 'deny', 'no opinion']
    reason: str = ''


NO_OPINION = Decision('no opinion')


class Authorizer(Protocol):
    name: str

    async def decide(self, a: AccessRequest) -> Decision: ...


class Authorizers:
    def __init__(self, authorizers: Sequence[Authorizer]) -> None:
        self.authorizers = tuple(authorizers)

    async def decide(self, a: AccessRequest) -> Decision:
        reasons: list[str] = []
        for authorizer in self.authorizers:
            decision = await authorizer.decide(a)
            if decision.verdict != 'no opinion':
                return decision
            if decision.reason:
                reasons.append(decision.reason)
        return Decision('no opinion', ' '.join(reasons))


def forbidden(a: AccessRequest, reason: str = '') -> Forbidden:
    if a.path:
        return Forbidden(f'forbidden: User "{a.user.name}" cannot {a.verb} path "{a.path}"', details={})
    where = f'in the namespace "{a.namespace}"' if a.namespace else 'at the cluster scope'
    why = (
        f'User "{a.user.name}" cannot {a.verb} resource "{a.full_resource}" '
        f'in API group "{a.group}" {where}{": " + reason if reason else ""}'
    )
    return Forbidden.on(Resource(a.group, a.version, a.resource, ''), a.name, why)
