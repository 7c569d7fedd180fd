"""What roles and bindings of both scopes share. Source: pkg/apis/rbac/{v1/defaults.go,validation/validation.go}."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field, Root
from kapi.kinds.printing import AGE, Cell
from kapi.kinds.rules import check_selector
from kapi.registry.kind import PrinterColumn
from kcore.meta import names
from kcore.meta.objects import Obj

GROUP = 'rbac.authorization.k8s.io'


class _RbacStrategy(PlainStrategy):
    name_check = staticmethod(names.path_segment)
    create_on_update = True

    def __init__(self, *, cluster: bool = False) -> None:
        self._cluster = cluster

    def check_name(self, obj: Field) -> None:
        """Refuse a `generateName` of dots, which other kinds take as a prefix. The registry checks all else."""
        prefix = obj['metadata']['generateName']
        if prefix.text in {'.', '..'}:
            prefix.matches(names.path_segment)


class RoleStrategy(_RbacStrategy):
    def check(self, obj: Field) -> None:
        for rule in obj['rules']:
            self._rule(rule)
        for aggregation in obj.present('aggregationRule'):
            selectors = aggregation['clusterRoleSelectors']
            selectors.require('at least one clusterRoleSelector required if aggregationRule is non-nil')
            for selector in selectors:
                check_selector(selector)
                if not _parses(selector):
                    selector.invalid('invalid label selector.')

    def _rule(self, rule: Field) -> None:
        rule['verbs'].require('verbs must contain at least one value')
        urls = rule['nonResourceURLs']
        if urls:
            if not self._cluster:
                urls.invalid('namespaced rules cannot apply to non-resource URLs')
            if rule.filled('apiGroups', 'resources', 'resourceNames'):
                urls.invalid('rules cannot apply to both regular resources and non-resource URLs')
        else:
            rule['apiGroups'].require('resource rules must supply at least one api group')
            rule['resources'].require('resource rules must supply at least one resource')


class RoleBindingStrategy(_RbacStrategy):
    def default(self, obj: Obj) -> None:
        ref = obj.get('roleRef')
        if isinstance(ref, dict) and not ref.get('apiGroup'):
            ref['apiGroup'] = GROUP
        for subject in obj.get('subjects') or ():
            if subject.get('kind') in {'User', 'Group'} and not subject.get('apiGroup'):
                subject['apiGroup'] = GROUP

    def check(self, obj: Field) -> None:
        ref = obj['roleRef']
        ref['apiGroup'].one_of(GROUP)
        ref['kind'].exactly(*(() if self._cluster else ('Role',)), 'ClusterRole')
        ref['name'].name(names.path_segment)
        for subject in obj['subjects']:
            subject['name'].require()
            if subject.get('kind') == 'ServiceAccount':
                subject['name'].optional()
                subject['apiGroup'].one_of('')
                if self._cluster:  # in a RoleBinding the binding's own namespace is meant
                    subject['namespace'].require()
            elif subject.get('kind') in {'User', 'Group'}:
                subject['apiGroup'].one_of(GROUP)
            else:
                subject['kind'].unsupported('ServiceAccount', 'User', 'Group')

    def check_update(self, obj: Field) -> None:
        if obj['roleRef'].changed:
            obj['roleRef'].invalid('cannot change roleRef')


def _parses(selector: Field) -> bool:
    alone = Root(selector.value, gates=selector.gates)
    check_selector(alone)
    return not alone.errors


def _subjects(kind: str) -> Cell:
    def cell(obj: Obj, _now: datetime) -> str:
        found = [s for s in obj.get('subjects') or () if s.get('kind') == kind]
        prefix = kind == 'ServiceAccount'
        return ', '.join(f'{s.get("namespace", "")}/{s.get("name")}' if prefix else str(s.get('name')) for s in found)

    return cell


def _role(obj: Obj, _now: datetime) -> str:
    ref = obj.get('roleRef') or {}
    return f'{ref.get("kind", "")}/{ref.get("name", "")}'


BINDING_COLUMNS = (
    PrinterColumn('Role', _role, description='The role that is granted.'),
    AGE,
    PrinterColumn('Users', _subjects('User'), priority=1, description='Users it is granted to.'),
    PrinterColumn('Groups', _subjects('Group'), priority=1, description='Groups it is granted to.'),
    PrinterColumn(
        'ServiceAccounts', _subjects('ServiceAccount'), priority=1, description='Service accounts it is granted to.'
    ),
)
