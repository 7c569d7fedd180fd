"""FlowSchema: which requests belong to which priority level."""

from __future__ import annotations

from datetime import datetime

from kapi.kinds.base import BuiltinStrategy, ensure_spec, fill_empty
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE, number, text
from kapi.kinds.rules import check_condition_types, check_wildcard
from kapi.registry.kind import Col, Kind, Status
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_condition, name_of, spec_of

GROUP = 'flowcontrol.apiserver.k8s.io'
EXEMPT = 'exempt'
SUBJECTS = {'ServiceAccount': 'serviceAccount', 'User': 'user', 'Group': 'group'}
PRECEDENCE = 1000
PRECEDENCE_MAX = 10_000
VERBS = ('*', 'create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'proxy', 'update', 'watch')


class FlowControlStrategy(BuiltinStrategy):
    status_keeps = ('*',)

    def check_status(self, status: Field) -> None:
        check_condition_types(status)


class FlowSchemaStrategy(FlowControlStrategy):
    def default(self, obj: Obj) -> None:
        fill_empty(ensure_spec(obj), matchingPrecedence=PRECEDENCE)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        precedence, level = spec['matchingPrecedence'], spec['priorityLevelConfiguration']['name']
        precedence.between(1, PRECEDENCE_MAX)
        if precedence.value == 1 and name_of(obj.value) != EXEMPT:
            precedence.invalid("only the schema named 'exempt' may have matchingPrecedence 1")
        level.require('must reference a priority level')
        level.optional()
        for method in spec.present('distinguisherMethod'):
            method['type'].choice('ByNamespace', 'ByUser')
        for rule in spec['rules']:
            _rule(rule)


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
        for url in one['nonResourceURLs']:
            url.matches(_url_pattern)


def _lists(rule: Field, *keys: str) -> None:
    for key in keys:
        rule[key].require(f'{key} must contain at least one value')
        check_wildcard(rule[key], key)
    for verb in rule['verbs']:
        verb.one_of(*VERBS)


def _url_pattern(path: str) -> names.Complaints:
    problems = {
        'must start with slash': not path.startswith('/'),
        'must not contain white-space': ' ' in path,
        'must not contain double slash': '//' in path,
        'wildcard can only do suffix matching': '*' in path.removesuffix('/*'),
    }
    return tuple(complaint for complaint, found in problems.items() if found and path != '*')


def _subject(subject: Field) -> None:
    subject['kind'].choice(*SUBJECTS)
    for kind, key in SUBJECTS.items():
        if kind != subject.get('kind'):
            subject[key].forbid(f"{key} is forbidden when subject kind is not '{kind}'")
        elif key in subject:
            subject[key]['name'].require()
        else:
            subject[key].required(f"{key} is required when subject kind is '{kind}'")
    for account in subject.present('serviceAccount'):
        account['namespace'].name(names.dns_label)
        if account.get('name') != '*':
            account['name'].optional()


def _missing(obj: Obj, _now: datetime) -> str:
    found = get_condition(obj, 'Dangling')
    return str(found.get('status')) if found else '?'


KIND = Kind(
    resource=Resource(GROUP, 'v1', 'flowschemas', 'FlowSchema', namespaced=False),
    strategy=FlowSchemaStrategy(),
    subresources=(Status(),),
    row_order=lambda obj: (spec_of(obj).get('matchingPrecedence') or 0, name_of(obj)),
    columns=(
        Col('PriorityLevel', text('spec.priorityLevelConfiguration.name'), description='Level it leads to.'),
        Col('MatchingPrecedence', number('spec.matchingPrecedence'), description='Lower is tried first.'),
        Col('DistinguisherMethod', text('spec.distinguisherMethod.type', NONE), description='How flows are split.'),
        AGE,
        Col('MissingPL', _missing, description='Whether its level does not exist.'),
    ),
)
