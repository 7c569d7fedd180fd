"""The rules of roles: which requests one matches, and whether some rules cover others. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import product
from typing import NamedTuple, Protocol, runtime_checkable

from kapi.authn.user import User
from kapi.authz.union import AccessRequest, Authorizers
from kcore.effort import spend
from kcore.meta.objects import Obj

TARGETS_KEPT = 256
"""The most combinations of verb, group and resource for which one escalation check caches the allowed names."""


@dataclass(frozen=True, slots=True)
class PolicyRule:
    """One PolicyRule."""

    verbs: tuple[str, ...]
    groups: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()

    def covers(self, a: AccessRequest) -> bool:
        """Whether the rule matches the request, ignoring the object's name."""
        if not _has(self.verbs, a.verb):
            return False
        if not a.is_resource:
            return _path_matches(self.paths, a.path)
        return _has(self.groups, a.group) and _resource_matches(self.resources, a.full_resource, a.subresource)


ALL_PERMISSIONS = (PolicyRule(('*',), ('*',), ('*',)), PolicyRule(('*',), paths=('*',)))


class RuleList(NamedTuple):
    """The permissions of a user, as far as they can be enumerated."""

    rules: Sequence[PolicyRule] = ()
    errors: Sequence[str] = ()
    incomplete: bool = False

    @classmethod
    def unsupported(cls, authorizer: str) -> RuleList:
        return cls(errors=[f'{authorizer} authorizer does not support user rule resolution'], incomplete=True)


@runtime_checkable
class RuleResolver(Protocol):
    """An authorizer that takes part in a SelfSubjectRulesReview."""

    def list_rules(self, user: User, namespace: str) -> RuleList: ...


def list_rules(chain: Authorizers, user: User, namespace: str) -> RuleList:
    parts = [one.list_rules(user, namespace) for one in chain.authorizers if isinstance(one, RuleResolver)]
    return RuleList(
        [rule for part in parts for rule in part.rules],
        [error for part in parts for error in part.errors],
        any(part.incomplete for part in parts),
    )


def _has(allowed: tuple[str, ...], wanted: str) -> bool:
    return wanted in allowed or '*' in allowed


def _path_matches(allowed: tuple[str, ...], path: str) -> bool:
    return any(p == path or (p.endswith('*') and path.startswith(p.rstrip('*'))) for p in allowed)


def _resource_matches(allowed: tuple[str, ...], full: str, subresource: str) -> bool:
    return full in allowed or '*' in allowed or bool(subresource and f'*/{subresource}' in allowed)


def rule_of(obj: Obj) -> PolicyRule:
    def texts(field: str) -> tuple[str, ...]:
        return tuple(obj.get(field) or ())

    return PolicyRule(
        texts('verbs'), texts('apiGroups'), texts('resources'), texts('resourceNames'), texts('nonResourceURLs')
    )


def uncovered_rules(wanted: Sequence[PolicyRule], held: Sequence[PolicyRule]) -> Iterator[PolicyRule]:
    """The parts of `wanted` that `held` does not grant, each with one verb and one target.

    A rule is taken apart because several held rules may cover it together. A wanted `*` is compared like any other
    word, so only a held `*` covers it. Source: component-helpers auth/rbac/validation, Covers.
    """
    by_resource: dict[str, list[PolicyRule]] = {}
    for rule in held:
        for resource in rule.resources:
            by_resource.setdefault(resource, []).append(rule)
    of_paths = [rule for rule in held if rule.paths]

    @lru_cache(TARGETS_KEPT)
    def names_held(verb: str, group: str, resource: str) -> frozenset[str] | None:
        """The object names for which `held` grants this verb on this resource; None means all names."""
        subresource = resource.partition('/')[2]
        spend(len(held))
        # `*/scale` grants that subresource of every resource.
        patterns = (resource, '*', f'*/{subresource}') if subresource else (resource, '*')
        rules = [r for p in patterns for r in by_resource.get(p, ()) if _has(r.verbs, verb) and _has(r.groups, group)]
        grants_all_names = any(not r.names for r in rules)  # as a rule without resourceNames does
        return None if grants_all_names else frozenset(name for r in rules for name in r.names)

    for rule in wanted:
        for verb, path in product(rule.verbs, rule.paths):
            spend(4 + 4 * len(of_paths))
            is_held = any(_has(r.verbs, verb) and _path_matches(r.paths, path) for r in of_paths)
            if not is_held:
                yield PolicyRule((verb,), paths=(path,))
        for verb, group, resource in product(rule.verbs, rule.groups, rule.resources):
            spend(4 + len(rule.names))
            names = names_held(verb, group, resource)
            if names is None:
                continue
            if not rule.names:  # it wants all objects, which no list of names covers
                yield PolicyRule((verb,), (group,), (resource,))
            for name in rule.names:
                if name not in names:
                    yield PolicyRule((verb,), (group,), (resource,), (name,))
