"""Prevents privilege escalation: refuses roles and bindings that grant rights which their author lacks.

The verbs `escalate` (on the role) and `bind` (on the role bound) lift this.
Source: pkg/registry/rbac/escalation_check.go.
"""

from dataclasses import replace
from itertools import islice

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.authn.user import MASTERS_GROUP
from kapi.authz.rbac import Rbac
from kapi.authz.rules import ALL_PERMISSIONS, PolicyRule, rule_of, uncovered_rules
from kapi.authz.union import AccessRequest, Authorizers, join_errors
from kapi.errors import CAUSES_MAX, Forbidden, NotFound
from kapi.worker import Worker
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

GROUP = 'rbac.authorization.k8s.io'
ROLES = frozenset({'roles', 'clusterroles'})
BINDINGS = frozenset({'rolebindings', 'clusterrolebindings'})
COLLECTED = frozenset({'ownerReferences', 'finalizers', 'managedFields', 'resourceVersion', 'generation'})


class RbacEscalation(Plugin):
    name = 'RbacEscalation'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset((GROUP, plural) for plural in ROLES | BINDINGS)
    keeps_defaults = True
    mutates_last = True  # Upstream checks the final object, but before it is validated.

    def __init__(self, authz: Authorizers, rbac: Rbac, worker: Worker) -> None:
        self._worker = worker
        self._authz = authz
        self._rbac = rbac

    def may_change(self, a: Attributes) -> bool:
        """Nothing is changed, but the check needs the defaults that come with a copy."""
        return MASTERS_GROUP not in a.user.groups

    async def mutate(self, a: Attributes) -> None:
        """Require the author to hold all that a role or a bound role grants, or else `escalate` or `bind`."""
        r = a.kind.resource
        if not a.is_last_pass or MASTERS_GROUP in a.user.groups or a.obj is None:
            return
        if a.old is not None and collected_only(a.obj, a.old):  # the garbage collector lacks the roles' rights
            return
        if r.plural in ROLES:
            # Labels and selectors too decide what a role gives, so an update is judged even if the rules stay.
            # Only the name in the URL counts, so `resourceNames` never lets a POST escalate.
            if not await self._may(a, 'escalate', r, a.name if a.named_in_url else ''):
                given = a.obj.get('rules') or ()
                await self._check(a, await self._worker.run(a.load, lambda: list(map(rule_of, given))))
                self._check_aggregation(a)
        elif r.plural in BINDINGS:
            ref = a.obj.get('roleRef') or {}
            role = Resource(GROUP, 'v1', 'clusterroles' if ref.get('kind') == 'ClusterRole' else 'roles', '')
            name = str(ref.get('name') or '')
            if not await self._may(a, 'bind', role, name):
                rules = self._rbac.role_rules(ref, a.namespace)
                if rules is None:
                    raise NotFound.of(r, name)  # it could be created later, with any rules
                await self._check(a, rules)

    async def _may(self, a: Attributes, verb: str, on: Resource, name: str) -> bool:
        question = AccessRequest(a.user, verb, on.group, '*', on.plural, '', a.namespace, name)
        return (await self._authz.decide(question)).verdict == 'allow'

    def _check_aggregation(self, a: Attributes) -> None:
        """Require all permissions for a role with selectors, since they can gather the rules of any other role."""
        aggregates = any(get_path(role, 'aggregationRule.clusterRoleSelectors') for role in (a.obj, a.old) if role)
        if aggregates and any(uncovered_rules(ALL_PERMISSIONS, list(self._rbac.rules_for(a.user, '')))):
            why = 'must have cluster-admin privileges to use the aggregationRule'
            raise Forbidden.on(a.kind.resource, a.name, why)

    async def _check(self, a: Attributes, wanted: list[PolicyRule]) -> None:
        held = self._rbac.list_rules(a.user, a.namespace)
        missing = await self._worker.run(a.load, lambda: list(islice(uncovered_rules(wanted, held.rules), CAUSES_MAX)))
        if not missing:
            return
        groups = ' '.join(f'"{g}"' for g in a.user.groups)
        verbs: dict[PolicyRule, list[str]] = {}
        for rule in missing:  # upstream joins the verbs of a resource, but not those of a path
            if rule.paths:
                verbs[rule] = list(rule.verbs)
            else:
                verbs.setdefault(replace(rule, verbs=()), []).extend(rule.verbs)
        listed = '\n'.join(sorted(_show(rule, '" "'.join(verbs[rule])) for rule in verbs))
        why = (
            f'user "{a.user.name}" (groups=[{groups}]) is attempting to grant RBAC permissions not currently held:\n'
            f'{listed}'
        )
        if held.errors:  # Upstream calls a missing role by the resource of the request, as it does for a binding's.
            errors = (f'{a.kind.resource.plural}.{error.partition(".")[2]}' for error in held.errors)
            why += f'; resolution errors: [{join_errors(errors)}]'
        raise Forbidden.on(a.kind.resource, a.name, why)


def collected_only(new: Obj, old: Obj) -> bool:
    """Whether the update changes only the fields that the garbage collector writes."""
    return _kept(new) == _kept(old)


def _kept(obj: Obj) -> Obj:
    meta = {k: v for k, v in obj['metadata'].items() if k not in COLLECTED}
    return {**obj, 'metadata': meta}


def _show(rule: PolicyRule, verbs: str) -> str:
    if rule.paths:
        return f'{{NonResourceURLs:["{rule.paths[0]}"], Verbs:["{verbs}"]}}'
    names = f', ResourceNames:["{rule.names[0]}"]' if rule.names else ''
    return f'{{APIGroups:["{rule.groups[0]}"], Resources:["{rule.resources[0]}"]{names}, Verbs:["{verbs}"]}}'
