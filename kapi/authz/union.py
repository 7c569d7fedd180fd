"""The union authorizer: asks the authorizers in order. The first that allows or denies a request decides.

If none has an opinion, the request is forbidden. Upstream's counterpart is apiserver pkg/authorization/union.
"""

import html
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple, Protocol

from kapi.authn.user import User
from kapi.authz.selectors import Selector
from kapi.errors import Forbidden, quoted
from kcore.meta.gvk import Resource


class AccessRequest(NamedTuple):
    """What to authorize, as upstream's `authorizer.Attributes`: may `user` do `verb` on this resource?

    `path` is set for a non-resource request, such as one for `/healthz`.
    """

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
        """Whether this is a resource request.

        A SubjectAccessReview may ask about an empty path, or about an empty resource of a version.
        """
        return not self.path and bool(self.resource or self.version)

    @property
    def full_resource(self) -> str:
        """The resource with its subresource, as RBAC rules write it: `pods/log`."""
        return f'{self.resource}/{self.subresource}' if self.subresource else self.resource


@dataclass(frozen=True, slots=True)
class Decision:
    """An authorizer's decision. Only 'no opinion' passes the request on to the next authorizer."""

    verdict: Literal['allow', 'deny', 'no opinion']
    reason: str = ''
    error: str = ''
    """Why an authorizer failed. A request that is not allowed then gets 500 instead of 403."""


ALLOW = Decision('allow')
NO_OPINION = Decision('no opinion')


class Authorizer(Protocol):
    """One authorization mode, such as Node, RBAC or Webhook."""

    async def decide(self, a: AccessRequest) -> Decision: ...


class Authorizers:
    """The configured authorizers, in order."""

    def __init__(self, authorizers: Sequence[Authorizer]) -> None:
        self.authorizers = tuple(authorizers)

    async def decide(self, a: AccessRequest) -> Decision:
        """The first decision to allow or deny; otherwise 'no opinion', with the reasons and errors of all."""
        undecided: list[Decision] = []
        for authorizer in self.authorizers:
            decision = await authorizer.decide(a)
            if decision.verdict != 'no opinion':
                return decision
            if decision is not NO_OPINION:
                undecided.append(decision)
        reasons = '\n'.join(d.reason for d in undecided if d.reason)
        return Decision('no opinion', reasons, join_errors(d.error for d in undecided if d.error))


def join_errors(errors: Iterable[str]) -> str:
    """Join errors into one text without duplicates, as upstream's `Aggregate` does."""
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
