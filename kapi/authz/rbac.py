"""RBAC: roles say what, bindings say who; every binding that names the caller adds its role's rules.

The objects are read from the watch cache and compiled into an index by subject, which is built again only when one of
the four resources has changed. An aggregated ClusterRole is the union of the roles that its selectors match, computed
here, so it is never behind. Source: pkg/registry/rbac/validation/rule.go, plugin/pkg/auth/authorizer/rbac/rbac.go.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from sys import getsizeof

from kapi.authn.user import User
from kapi.authz.rules import PolicyRule, RuleList, rule_of
from kapi.authz.union import NO_OPINION, AccessRequest, Decision, aggregate
from kapi.memo import Memo
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj
from kcore.meta.selectors import from_label_selector

_GROUP = '/registry/rbac.authorization.k8s.io/'
ROLES = f'{_GROUP}roles/'
CLUSTER_ROLES = f'{_GROUP}clusterroles/'
BINDINGS = f'{_GROUP}rolebindings/'
CLUSTER_BINDINGS = f'{_GROUP}clusterrolebindings/'
_ALL = (ROLES, CLUSTER_ROLES, BINDINGS, CLUSTER_BINDINGS)
EVERYWHERE = ''
MISSING_ROLES_MAX = 10
"""The reason of a refusal names at most this many missing roles."""


def subject_keys(user: User) -> tuple[str, ...]:
    return (f'User:{user.name}', *(f'Group:{g}' for g in user.groups))


def _subject_key(subject: Obj, namespace: str) -> str:
    if subject.get('kind') == 'ServiceAccount':
        return f'User:system:serviceaccount:{subject.get("namespace") or namespace}:{subject.get("name")}'
    return f'{subject.get("kind")}:{subject.get("name")}'


@dataclass(frozen=True, slots=True)
class Grant:
    """The rules that a role binding grants to one of its subjects."""

    rules: Sequence[PolicyRule]
    binding: Obj
    subject: Obj
    position: int
    """The index of the subject in the binding."""

    @property
    def reason(self) -> str:
        """The text that names this grant in reviews and the audit log.

        Source: `describeSubject` and the describers of rule.go.
        """
        namespace = self.binding['metadata'].get('namespace')
        kind, at = ('RoleBinding', f'/{namespace}') if namespace else ('ClusterRoleBinding', '')
        ref = self.binding['roleRef']
        who = self.subject
        name = who.get('name')
        if who.get('kind') == 'ServiceAccount':
            name = f'{name}/{who.get("namespace") or namespace}'
        bound = f'{kind} "{self.binding["metadata"]["name"]}{at}" of {ref.get("kind")} "{ref.get("name")}"'
        return f'RBAC: allowed by {bound} to {who.get("kind")} "{name}"'


Verdict = Decision | Mapping[str, Decision]
"""One decision for all objects, or a decision for each name that is allowed."""


class Rbac:
    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._sources = tuple(cache.resource(prefix) for prefix in _ALL)
        self._seen = -1
        self._grants: dict[str, dict[str, list[Grant]]] = {}
        """The grants of all bindings, by subject and then by namespace (or EVERYWHERE)."""
        self._verdicts: Memo[tuple[str | tuple[str, ...], ...], Verdict] = Memo()
        self._rules: dict[str, list[PolicyRule]] = {}
        """The rules of each role, by its key. All bindings of a role share one list."""

    async def decide(self, a: AccessRequest) -> Decision:
        self._index()  # forgets the verdicts when it is built anew
        key = (a.user.name, a.user.groups, a.namespace, a.verb, a.group, a.version, a.resource, a.subresource, a.path)
        verdict = self._verdicts.get(key)
        if verdict is None:
            verdict = self._evaluate(a)
            self._verdicts.keep(key, verdict, value_bytes=getsizeof(verdict))
        return verdict if isinstance(verdict, Decision) else verdict.get(a.name) or self._refusal(a)

    def _refusal(self, a: AccessRequest) -> Decision:
        """The decision when no rule matches. Its reason names the missing roles that the user is bound to."""
        missing = aggregate(self._missing_roles(a.user, a.namespace))
        return Decision('no opinion', f'RBAC: {missing}') if missing else NO_OPINION

    def _missing_roles(self, user: User, namespace: str) -> list[str]:
        dangling = (g.binding for g in self._grants_for(user, namespace) if not g.rules)
        return [
            f'{b["roleRef"]["kind"].lower()}.rbac.authorization.k8s.io "{b["roleRef"]["name"]}" not found'
            for b in islice(dangling, MISSING_ROLES_MAX)
            if self._compiled(b['roleRef'], b['metadata'].get('namespace') or EVERYWHERE) is None
        ]

    def list_rules(self, user: User, namespace: str) -> RuleList:
        return RuleList(list(self.rules_for(user, namespace)), self._missing_roles(user, namespace))

    def _evaluate(self, a: AccessRequest) -> Verdict:
        names: dict[str, Decision] = {}
        for grant in self._grants_for(a.user, a.namespace):
            matching = [rule for rule in grant.rules if rule.covers(a)]
            if not matching:
                continue
            allowed = Decision('allow', grant.reason)
            for rule in matching:
                if not a.is_resource or not rule.names:
                    return allowed
                for name in rule.names:
                    names.setdefault(name, allowed)
        return names

    def rules_for(self, user: User, namespace: str) -> Iterator[PolicyRule]:
        """The user's rules in `namespace`, cluster-wide grants first.

        Without a namespace, only the cluster-wide ones.
        """
        for grant in self._grants_for(user, namespace):
            yield from grant.rules

    def _grants_for(self, user: User, namespace: str) -> Iterator[Grant]:
        """One grant for each binding that names the user: that of its first matching subject."""
        grants = self._index()
        for where in (EVERYWHERE, namespace) if namespace else (EVERYWHERE,):
            first: dict[str, Grant] = {}
            for key in subject_keys(user):
                for grant in grants.get(key, {}).get(where, ()):
                    name = grant.binding['metadata']['name']
                    if name not in first or grant.position < first[name].position:
                        first[name] = grant
            yield from first.values()

    def _index(self) -> dict[str, dict[str, list[Grant]]]:
        seen = 0
        for source in self._sources:
            seen += source.changes
        if seen != self._seen:
            self._grants = {}
            self._rules = {}
            self._verdicts.clear()
            for prefix in (CLUSTER_BINDINGS, BINDINGS):
                for entry in self._cache.resource(prefix).select(prefix):
                    self._grant(entry.obj)
            self._seen = seen
        return self._grants

    def _grant(self, binding: Obj) -> None:
        namespace = binding['metadata'].get('namespace') or EVERYWHERE
        rules = self._compiled(binding.get('roleRef') or {}, namespace) or []
        for position, subject in enumerate(binding.get('subjects') or ()):
            grant = Grant(rules, binding, subject, position)
            key = _subject_key(subject, namespace)
            self._grants.setdefault(key, {}).setdefault(namespace, []).append(grant)

    def role_rules(self, ref: Obj, namespace: str) -> list[PolicyRule] | None:
        """The rules of a roleRef; None when the role does not exist."""
        self._index()
        return self._compiled(ref, namespace)

    def _compiled(self, ref: Obj, namespace: str) -> list[PolicyRule] | None:
        cluster = ref.get('kind') == 'ClusterRole'
        key = f'{CLUSTER_ROLES}{ref.get("name")}' if cluster else f'{ROLES}{namespace}/{ref.get("name")}'
        if key not in self._rules:
            entry = self._cache.peek(key)
            if entry is not None:
                self._rules[key] = list(dict.fromkeys(map(rule_of, self._expanded(entry.obj, set()))))
        return self._rules.get(key)

    def _expanded(self, role: Obj, seen: set[str]) -> Iterator[Obj]:
        """The rules of a role and, recursively, of the roles that it aggregates. `seen` holds the visited names."""
        yield from role.get('rules') or ()
        aggregation = role.get('aggregationRule')
        if not aggregation:
            return
        seen.add(role['metadata']['name'])
        selectors = [from_label_selector(s) for s in aggregation.get('clusterRoleSelectors') or ()]
        for entry in self._cache.resource(CLUSTER_ROLES).select(CLUSTER_ROLES):
            meta = entry.obj['metadata']
            if meta['name'] not in seen and any(s.matches(meta.get('labels') or {}) for s in selectors):
                yield from self._expanded(entry.obj, seen)
