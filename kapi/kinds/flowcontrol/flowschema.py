"""FlowSchema: which requests belong to which priority level."""

from collections.abc import Sequence
from datetime import datetime

from kapi.flow.defaults import DEFAULT_FLOW_SCHEMAS, MANDATORY_NAMES
from kapi.kinds.base import BuiltinStrategy, ensure_spec, fill_empty
from kapi.kinds.compare import without_fields
from kapi.kinds.field import Field, unique
from kapi.kinds.printing import AGE, NONE, number, text
from kapi.kinds.rules import check_wildcard
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_condition, name_of, spec_of

GROUP = 'flowcontrol.apiserver.k8s.io'
EXEMPT = 'exempt'
SUBJECTS = {'ServiceAccount': 'serviceAccount', 'User': 'user', 'Group': 'group'}
PRECEDENCE = 1000
PRECEDENCE_MAX = 10_000
VERBS = ('create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'proxy', 'update', 'watch')
_LISTS = {
    'verbs': ('verbs', 'verbs must contain at least one value'),
    'apiGroups': ('api groups', 'resource rules must supply at least one api group'),
    'resources': ('resources', 'resource rules must supply at least one resource'),
    'nonResourceURLs': ('non-resource URLs', 'nonResourceURLs must contain at least one value'),
}


class FlowControlStrategy(BuiltinStrategy):
    status_keeps = ('*',)
    defaults: Sequence[Obj] = ()

    def check_mandatory(self, obj: Field, *free: str) -> None:
        """Require that a mandatory object has its default spec, except for the fields `free`."""
        name = name_of(obj.value)
        if name in MANDATORY_NAMES:
            fixed = next(default['spec'] for default in self.defaults if name_of(default) == name)
            if without_fields(obj['spec'].value, *free) != without_fields(fixed, *free):
                exceptions = ''.join(f" except the 'spec.{key}' field" for key in free)
                obj['spec'].invalid(f"spec of '{name}'{exceptions} must equal the fixed value")

    def check_status(self, status: Field) -> None:
        unique(condition['type'] for condition in status['conditions'])
        for condition in status['conditions']:
            condition['type'].require('must not be empty')


class FlowSchemaStrategy(FlowControlStrategy):
    defaults = DEFAULT_FLOW_SCHEMAS

    def default(self, obj: Obj) -> None:
        fill_empty(ensure_spec(obj), matchingPrecedence=PRECEDENCE)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        precedence = spec['matchingPrecedence']
        level = spec['priorityLevelConfiguration']['name']
        precedence.at_least(1, 'must be a positive value')
        precedence.at_most(PRECEDENCE_MAX, f'must not be greater than {PRECEDENCE_MAX}')
        if precedence.value == 1 and name_of(obj.value) != EXEMPT:
            precedence.invalid("only the schema named 'exempt' may have matchingPrecedence 1")
        level.require('must reference a priority level')
        level.optional()
        for method in spec.present('distinguisherMethod'):
            method['type'].exactly('ByNamespace', 'ByUser')
        for rule in spec['rules']:
            _rule(rule)
        self.check_mandatory(obj)


def _rule(rule: Field) -> None:
    rule['subjects'].require('subjects must contain at least one value')
    for subject in rule['subjects']:
        _subject(subject)
    if not rule.filled('resourceRules', 'nonResourceRules'):
        rule.required('at least one of resourceRules and nonResourceRules has to be non-empty')
    for one in rule['resourceRules']:
        _lists(one, 'verbs', 'apiGroups', 'resources')
        namespaces = one['namespaces']
        if not one['clusterScope']:
            namespaces.require('resource rules that are not cluster scoped must supply at least one namespace')
        check_wildcard(namespaces, 'namespaces')
        for namespace in () if '*' in namespaces else namespaces:
            namespace.matches(names.dns_label)
    for one in rule['nonResourceRules']:
        _lists(one, 'verbs', 'nonResourceURLs')
        for url in () if '*' in one['nonResourceURLs'] else one['nonResourceURLs']:
            url.matches(_url_pattern)


def _lists(rule: Field, *keys: str) -> None:
    for key in keys:
        plural, missing = _LISTS[key]
        rule[key].require(missing)
        check_wildcard(rule[key], plural)
    verbs = rule['verbs']
    if '*' not in verbs and set(verbs.value or ()).difference(VERBS):
        verbs.unsupported(*VERBS)


def _url_pattern(path: str) -> names.Complaints:
    problems = {
        'must not be empty': not path,
        'must start with slash': not path.startswith('/'),
        'must not contain white-space': ' ' in path,
        'must not contain double slash': '//' in path,
        'wildcard can only do suffix matching': '*' in path.removesuffix('/*'),
    }
    return tuple(complaint for complaint, found in problems.items() if found)[:1]


def _subject(subject: Field) -> None:
    if subject.get('kind') not in SUBJECTS:
        subject['kind'].unsupported(*sorted(SUBJECTS))
        return
    for kind, key in SUBJECTS.items():
        if kind != subject.get('kind'):
            subject[key].forbid(f"{key} is forbidden when subject kind is not '{kind}'")
        elif key in subject:
            subject[key]['name'].require()
        else:
            subject[key].required(f"{key} is required when subject kind is '{kind}'")
    if subject.get('kind') == 'ServiceAccount':
        account = subject['serviceAccount']
        if account.given:
            account['namespace'].require('must specify namespace for service account')
            account['namespace'].optional(names.dns_label)
            if account.get('name') != '*':
                account['name'].optional()


def _missing(obj: Obj, _now: datetime) -> str:
    found = get_condition(obj, 'Dangling')
    return str(found.get('status')) if found else '?'


KIND = Kind(
    resource=Resource(GROUP, 'v1', 'flowschemas', 'FlowSchema', namespaced=False),
    strategy=FlowSchemaStrategy(),
    subresources=(StatusSubresource(),),
    row_order=lambda obj: (spec_of(obj).get('matchingPrecedence') or 0, name_of(obj)),
    columns=(
        PrinterColumn('PriorityLevel', text('spec.priorityLevelConfiguration.name'), description='Level it leads to.'),
        PrinterColumn('MatchingPrecedence', number('spec.matchingPrecedence'), description='Lower is tried first.'),
        PrinterColumn(
            'DistinguisherMethod', text('spec.distinguisherMethod.type', NONE), description='How flows are split.'
        ),
        AGE,
        PrinterColumn('MissingPL', _missing, description='Whether its level does not exist.'),
    ),
)
