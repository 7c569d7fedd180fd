"""`authorizer.group('').resource('pods').check('get')`. Source: apiserver pkg/cel/library/authz.go."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from kapi.cel.library.table import Table
from kapi.cel.values import EvalError
from kcore.meta.selectors import SelectorError, parse_field_selector


@dataclass(frozen=True, slots=True)
class Decision:
    cel_type = 'Decision'
    allowed: bool
    reason: str = ''
    error: str = ''


@dataclass(frozen=True, slots=True)
class Check:
    """A question under construction. The subclasses are its stages."""

    decide: Callable[[Check, str], Decision]
    """Answers a question for a verb."""
    account: tuple[str, str] | None = None
    """Namespace and name of a service account; None for the requester."""
    path: str = ''
    group: str = ''
    resource: str = ''
    subresource: str = ''
    namespace: str = ''
    name: str = ''
    field_selector: str = ''


class Authorizer(Check):
    cel_type = 'Authorizer'


class PathCheck(Check):
    cel_type = 'PathCheck'


class GroupCheck(Check):
    cel_type = 'GroupCheck'


class ResourceCheck(Check):
    cel_type = 'ResourceCheck'


def _path(authorizer: Check, path: str) -> PathCheck:
    if not path.strip():
        raise EvalError('path must not be empty')
    return PathCheck(authorizer.decide, authorizer.account, path=path)


def _resource(check: Check, resource: str) -> ResourceCheck:
    if not resource.strip():
        raise EvalError('resource must not be empty')
    return ResourceCheck(check.decide, check.account, group=check.group, resource=resource)


def _field_selector(check: Check, text: str) -> Check:
    try:
        parse_field_selector(text)
    except SelectorError:
        text = ''  # upstream asks without a selector that it cannot parse
    return replace(check, field_selector=text)


TABLE: Table = {
    'Authorizer.serviceAccount(string, string) Authorizer': lambda a, *account: replace(a, account=account),
    'Authorizer.path(string) PathCheck': _path,
    'Authorizer.group(string) GroupCheck': lambda a, group: GroupCheck(a.decide, a.account, group=group),
    'GroupCheck.resource(string) ResourceCheck': _resource,
    'ResourceCheck.subresource(string) ResourceCheck': lambda check, text: replace(check, subresource=text),
    'ResourceCheck.namespace(string) ResourceCheck': lambda check, text: replace(check, namespace=text),
    'ResourceCheck.name(string) ResourceCheck': lambda check, text: replace(check, name=text),
    'ResourceCheck.fieldSelector(string) ResourceCheck': _field_selector,
    'ResourceCheck.labelSelector(string) ResourceCheck': lambda check, _: check,  # no authorizer here reads labels
    'ResourceCheck|PathCheck.check(string) Decision': lambda check, verb: check.decide(check, verb),
    'Decision.allowed() bool': lambda decision: decision.allowed,
    'Decision.reason() string': lambda decision: decision.reason,
    'Decision.errored() bool': lambda decision: bool(decision.error),
    'Decision.error() string': lambda decision: decision.error,
}
