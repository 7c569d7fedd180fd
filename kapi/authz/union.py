"""Asks the authorizers in order. The first that has an opinion decides; if none has, the request is denied."""

from __future__ import annotations

import html
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple, Protocol

from kapi.authn.user import User
from kapi.authz.selectors import Selector
from kapi.errors import Forbidden, quoted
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
    field_selector: Selector = ''
    label_selector: Selector = ''

    @property
    def is_resource(self) -> bool:
        """Whether this is about a resource. A review may ask about an empty path, or an empty resource of a version."""
        return not self.path and bool(self.resource or self.version)

    @property
    def full_resource(self) -> str:
        return f'{self.resource}/{self.subresource}' if self.subresource else self.resource


@dataclass(frozen=True, slots=True)
class Decision:
    verdict: Literal['allow', 'deny', 'no opinion']
    reason: str = ''
    error: str = ''
    """Why an authorizer failed. A request that is not allowed then gets 500 instead of 403."""


ALLOW = Decision('allow')
NO_OPINION = Decision('no opinion')


class Authorizer(Protocol):
    async def decide(self, a: AccessRequest) -> Decision: ...


class Authorizers:
    def __init__(self, authorizers: Sequence[Authorizer]) -> None:
        self.authorizers = tuple(authorizers)

    async def decide(self, a: AccessRequest) -> Decision:
        remarks: list[Decision] = []
        for authorizer in self.authorizers:
            decision = await authorizer.decide(a)
            if decision.verdict != 'no opinion':
                return decision
            if decision is not NO_OPINION:
                remarks.append(decision)
        reasons = '\n'.join(remark.reason for remark in remarks if remark.reason)
        return Decision('no opinion', reasons, aggregate(remark.error for remark in remarks if remark.error))


def aggregate(errors: Iterable[str]) -> str:
    """Several errors as one text, as upstream joins them."""
    distinct = dict.fromkeys(errors)
    listed = ', '.join(distinct)
    return f'[{listed}]' if len(distinct) > 1 else listed


def forbidden(a: AccessRequest, reason: str = '') -> Forbidden:
    """The 403 for a request, with upstream's message."""
    where = f'in the namespace {quoted(a.namespace)}' if a.namespace else 'at the cluster scope'
    resource = f'resource {quoted(a.full_resource)} in API group {quoted(a.group)} {where}'
    target = resource if a.is_resource else f'path {quoted(a.path)}'
    why = html.escape(f'User {quoted(a.user.name)} cannot {a.verb} {target}', quote=False)
    if reason:
        why += f': {reason}'
    if not a.is_resource:
        return Forbidden(f'forbidden: {why}', details={})
    return Forbidden.on(Resource(a.group, a.version, a.resource, ''), a.name, why)
