"""RBAC: roles say what, bindings say who; every binding that names the caller adds its role's rules.

The bindings are read from the watch cache into an index by subject, which each change updates. A role is compiled at
its first use. An aggregated ClusterRole is the union of the roles that its selectors match, computed here, so it is
never behind. Source: pkg/registry/rbac/validation/rule.go, plugin/pkg/auth/authorizer/rbac/rbac.go.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from sys import getsizeof

from kapi.authn.user import User
from kapi.authz.rules import PolicyRule, RuleList, rule_of
from kapi.authz.union import NO_OPINION, AccessRequest, Decision, join_errors
from kapi.memo import BoundedCache
from kapi.storage.cache import Cache
from kapi.storage.entries import CacheEntry
from kapi.storage.follower import ChangeFollower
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


def _role_key(ref: Obj, namespace: str) -> str:
    is_cluster_role = ref.get('kind') == 'ClusterRole'
    return f'{CLUSTER_ROLES}{ref.get("name")}' if is_cluster_role else f'{ROLES}{namespace}/{ref.get("name")}'


@dataclass(frozen=True, slots=True)
class Grant:
    """The role that a binding grants to one of its subjects."""

    role: str
    """The role's key in the store."""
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
    def __init__(self, cache: Cache, *, aggregates: bool = True) -> None:
        """Without `aggregates`, an aggregated role has only the rules that its controller has written, as upstream."""
        self._aggregates = aggregates
        self._cache = cache
        self._sources = tuple(cache.resource(prefix) for prefix in _ALL)
        appliers = (self._role_changed, self._role_changed, self._binding_changed, self._binding_changed)
        self._followers = tuple(map(ChangeFollower, self._sources, appliers, strict=False))
        self._seen = -1
        """The sum of the sources' counters of changes when the index was last complete."""
        self._grants: dict[tuple[str, str], dict[str, Grant]] = {}
        """The grants by subject and namespace (or EVERYWHERE), and then by the binding's key."""
        self._places: dict[str, set[tuple[str, str]]] = {}
        """The keys in `_grants` that each binding has, by the binding's key."""
        self._verdicts: BoundedCache[tuple[str | tuple[str, ...], ...], Verdict] = BoundedCache()
        self._rules: dict[str, list[PolicyRule]] = {}
        """The rules of each role that has been used, by its key."""
        self._aggregated: set[str] = set()
        """The keys in `_rules` of the roles that aggregate others."""

    async def decide(self, a: AccessRequest) -> Decision:
        if self._seen != self._changes():
            for follower in self._followers:
                await follower.catch_up()
            self._update_index()
        key = (a.user.name, a.user.groups, a.namespace, a.verb, a.group, a.version, a.resource, a.subresource, a.path)
        verdict = self._verdicts.get(key)
        if verdict is None:
            verdict = self._evaluate(a)
            self._verdicts.keep(key, verdict, value_bytes=getsizeof(verdict))
        return verdict if isinstance(verdict, Decision) else verdict.get(a.name) or self._refusal(a)

    def _refusal(self, a: AccessRequest) -> Decision:
        """The decision when no rule matches. Its reason names the missing roles that the user is bound to."""
        missing = join_errors(self._missing_roles(a.user, a.namespace))
        return Decision('no opinion', f'RBAC: {missing}') if missing else NO_OPINION

    def _missing_roles(self, user: User, namespace: str) -> list[str]:
        grants = self._grants_for(user, namespace)
        dangling = (grant.binding['roleRef'] for grant in grants if self._compiled(grant.role) is None)
        return [
            f'{ref["kind"].lower()}.rbac.authorization.k8s.io "{ref["name"]}" not found'
            for ref in islice(dangling, MISSING_ROLES_MAX)
        ]

    def list_rules(self, user: User, namespace: str) -> RuleList:
        return RuleList(list(self.rules_for(user, namespace)), self._missing_roles(user, namespace))

    def _evaluate(self, a: AccessRequest) -> Verdict:
        names: dict[str, Decision] = {}
        for grant in self._grants_for(a.user, a.namespace):
            matching = [rule for rule in self._compiled(grant.role) or () if rule.covers(a)]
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
            yield from self._compiled(grant.role) or ()

    def _grants_for(self, user: User, namespace: str) -> Iterator[Grant]:
        """One grant for each binding that names the user: that of its first matching subject."""
        self._update_index()
        for where in (EVERYWHERE, namespace) if namespace else (EVERYWHERE,):
            first: dict[str, Grant] = {}
            for subject in subject_keys(user):
                for key, grant in sorted(self._grants.get((subject, where), {}).items()):
                    if key not in first or grant.position < first[key].position:
                        first[key] = grant
            yield from first.values()

    def role_rules(self, ref: Obj, namespace: str) -> list[PolicyRule] | None:
        """The rules of a roleRef; None when the role does not exist."""
        self._update_index()
        return self._compiled(_role_key(ref, namespace))

    # — the index —

    def _changes(self) -> int:
        changes = 0
        for source in self._sources:
            changes += source.changes
        return changes

    def _update_index(self) -> None:
        changes = self._changes()
        if changes != self._seen:
            for follower in self._followers:
                follower.catch_up_at_once()
            self._verdicts.clear()
            self._seen = changes

    def _binding_changed(self, key: str, entry: CacheEntry | None) -> None:
        for place in self._places.pop(key, ()):
            del self._grants[place][key]
            if not self._grants[place]:
                del self._grants[place]
        if entry is None:
            return
        binding = entry.obj
        namespace = binding['metadata'].get('namespace') or EVERYWHERE
        role = _role_key(binding.get('roleRef') or {}, namespace)
        places = self._places[key] = set()
        for position, subject in enumerate(binding.get('subjects') or ()):
            place = _subject_key(subject, namespace), namespace
            places.add(place)
            self._grants.setdefault(place, {}).setdefault(key, Grant(role, binding, subject, position))

    def _role_changed(self, key: str, _entry: CacheEntry | None) -> None:
        self._rules.pop(key, None)
        while self._aggregated and key.startswith(CLUSTER_ROLES):
            self._rules.pop(self._aggregated.pop(), None)

    def _compiled(self, key: str) -> list[PolicyRule] | None:
        """The rules of the role with this key; None when it does not exist."""
        if key not in self._rules:
            entry = self._cache.peek(key)
            if entry is None:
                return None
            self._rules[key] = list(dict.fromkeys(map(rule_of, self._expanded(entry.obj, set()))))
            if entry.obj.get('aggregationRule'):
                self._aggregated.add(key)
        return self._rules[key]

    def _expanded(self, role: Obj, seen: set[str]) -> Iterator[Obj]:
        """The rules of a role and, recursively, of the roles that it aggregates. `seen` holds the visited names."""
        yield from role.get('rules') or ()
        aggregation = role.get('aggregationRule')
        if not aggregation or not self._aggregates:
            return
        seen.add(role['metadata']['name'])
        selectors = [from_label_selector(s) for s in aggregation.get('clusterRoleSelectors') or ()]
        for entry in self._cache.resource(CLUSTER_ROLES).select(CLUSTER_ROLES):
            meta = entry.obj['metadata']
            if meta['name'] not in seen and any(s.matches(meta.get('labels') or {}) for s in selectors):
                yield from self._expanded(entry.obj, seen)
