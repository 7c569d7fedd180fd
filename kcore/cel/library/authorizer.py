"""CEL's authorizer library: `authorizer.group('').resource('pods').check('get')`.

Source: apiserver pkg/cel/library/authz.go.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from kcore.cel.library.table import Table
from kcore.cel.values import EvalError

_AUTHORIZER, _PATH, _GROUP, _RESOURCE, _DECISION = (
    f'kubernetes.authorization.{name}'
    for name in ('Authorizer', 'PathCheck', 'GroupCheck', 'ResourceCheck', 'Decision')
)


@dataclass(frozen=True, slots=True)
class Decision:
    cel_type = _DECISION
    allowed: bool
    reason: str = ''
    error: str = ''


@dataclass(frozen=True, slots=True)
class AuthorizationCheck:
    """An authorization check under construction. The subclasses are its stages."""

    decide: Callable[[AuthorizationCheck, str], Decision]
    """Makes the authorization decision for a check and a verb."""
    account: tuple[str, str] | None = None
    """Namespace and name of a service account; None for the requester."""
    path: str = ''
    group: str = ''
    resource: str = ''
    subresource: str = ''
    namespace: str = ''
    name: str = ''
    field_selector: str = ''
    label_selector: str = ''


class Authorizer(AuthorizationCheck):
    cel_type = _AUTHORIZER


class PathCheck(AuthorizationCheck):
    cel_type = _PATH


class GroupCheck(AuthorizationCheck):
    cel_type = _GROUP


class ResourceCheck(AuthorizationCheck):
    cel_type = _RESOURCE


def _path(authorizer: AuthorizationCheck, path: str) -> PathCheck:
    if not path.strip():
        raise EvalError('path must not be empty')
    return PathCheck(authorizer.decide, authorizer.account, path=path)


def _resource(check: AuthorizationCheck, resource: str) -> ResourceCheck:
    if not resource.strip():
        raise EvalError('resource must not be empty')
    return ResourceCheck(check.decide, check.account, group=check.group, resource=resource)


AUTHORIZER: Table = {
    f'{_AUTHORIZER}.serviceAccount(string, string) {_AUTHORIZER}': lambda a, *account: replace(a, account=account),
    f'{_AUTHORIZER}.path(string) {_PATH}': _path,
    f'{_AUTHORIZER}.group(string) {_GROUP}': lambda a, group: GroupCheck(a.decide, a.account, group=group),
    f'{_GROUP}.resource(string) {_RESOURCE}': _resource,
    f'{_RESOURCE}.subresource(string) {_RESOURCE}': lambda check, text: replace(check, subresource=text),
    f'{_RESOURCE}.namespace(string) {_RESOURCE}': lambda check, text: replace(check, namespace=text),
    f'{_RESOURCE}.name(string) {_RESOURCE}': lambda check, text: replace(check, name=text),
    f'{_RESOURCE}|{_PATH}.check(string) {_DECISION}': lambda check, verb: check.decide(check, verb),
    f'{_DECISION}.allowed() bool': lambda decision: decision.allowed,
    f'{_DECISION}.reason() string': lambda decision: decision.reason,
    f'{_DECISION}.errored() bool': lambda decision: bool(decision.error),
    f'{_DECISION}.error() string': lambda decision: decision.error,
}
SELECTORS: Table = {
    f'{_RESOURCE}.fieldSelector(string) {_RESOURCE}': lambda check, text: replace(check, field_selector=text),
    f'{_RESOURCE}.labelSelector(string) {_RESOURCE}': lambda check, text: replace(check, label_selector=text),
}
