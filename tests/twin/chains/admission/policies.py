"""Draws admission policies. A case has at most one of each kind, because upstream runs them in a random order."""

from kcore.meta.objects import Obj
from tests.twin.cases._objects import named
from tests.twin.chains.admission import matching
from tests.twin.chains.admission.case import AdmissionCase
from tests.twin.chains.admission.kinds import creation
from tests.twin.chains.admission.requests import Target
from tests.twin.chains.dice import Dice

GROUP = 'admissionregistration.k8s.io'
_ROLE = named('rbac.authorization.k8s.io/v1', 'Role', 'params', {'labels': {'size': '3'}})
_SETTING = named('converted.example/v1', 'Setting', 'params', spec={'size': 3})
PARAMETERS = (
    (_ROLE, _ROLE['apiVersion'], 'params.metadata.labels.size'),
    (_SETTING, 'converted.example/v2', 'params.spec.amount'),
)
"""Objects that serve as parameters, each with the version for which a policy asks, and a field of that version."""
CHECKS = ('false', "namespaceObject.metadata.labels.tier == 'web'", "variables.operation != 'UPDATE'")
MESSAGES = ("'refused: ' + request.operation", "'of ' + object.metadata.labels.team", "''")
VALUES = ("'by ' + request.userInfo.username", 'null', 'string(object.metadata.labels.tier)')
# None of these reads a variable, because the alpha version of 1.33 refuses that.
APPLIED = (
    "Object{metadata: Object.metadata{labels: {'edited': 'policy'}}}",
    "Object{metadata: Object.metadata{annotations: {'operation': request.operation}}}",
    "Object{metadata: Object.metadata{annotations: {'saw': string(object.metadata.?labels.?edited.orValue('none'))}}}",
)
PATCHES = (
    "[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a.example/b'), value: 'c'}]",
    "[JSONPatch{op: 'add', path: '/metadata/annotations', value: {'patched': 'policy'}}]",
    "[JSONPatch{op: 'test', path: '/kind', value: 'Pod'}, JSONPatch{op: 'remove', path: '/spec/dnsPolicy'}]",
    "[JSONPatch{op: 'add', path: '/unknown', value: 1}]",
    "[JSONPatch{op: 'add', path: '/metadata/namespace', value: 'kube-public'}]",
)


def bound(kind: str, name: str, policy: Obj, binding: Obj) -> list[Obj]:
    """A policy and its binding with these specs. `kind` is Validating or Mutating."""
    return [
        named(f'{GROUP}/v1', f'{kind}AdmissionPolicy', name, spec=policy),
        named(f'{GROUP}/v1', f'{kind}AdmissionPolicyBinding', name, spec=binding | {'policyName': name}),
    ]


def applied(expression: str) -> Obj:
    return {'patchType': 'ApplyConfiguration', 'applyConfiguration': {'expression': expression}}


def add_validating(dice: Dice, case: AdmissionCase, target: Target) -> None:
    policy, binding = _matching(dice, case, target)
    checks = dice.some((*CHECKS, *target.sample.checks) if dice.chance(0.5) else matching.CONDITIONS, 1, 2)
    if target.sample.is_namespaced and dice.chance(0.3):
        checks.append(f"string({_add_parameters(dice, case, policy, binding)}) == '3'")
    texts = {
        'message': ['not allowed'],
        'messageExpression': MESSAGES,
        'reason': ['Forbidden', 'RequestEntityTooLarge'],
    }
    policy['validations'] = [{'expression': check, **dice.optional(0.3, **texts)} for check in checks]
    policy |= dice.optional(0.25, auditAnnotations=[[{'key': 'note', 'valueExpression': value}] for value in VALUES])
    binding['validationActions'] = dice.one(['Deny'], ['Deny'], ['Warn'], ['Deny', 'Audit'], ['Warn', 'Audit'])
    case.policies += bound('Validating', case.namespace, policy, binding)


def add_mutating(dice: Dice, case: AdmissionCase, target: Target) -> None:
    policy, binding = _matching(dice, case, target)
    mutations = [*map(applied, (*APPLIED, *target.sample.mutations))]
    if dice.chance(0.35):
        mutations = [{'patchType': 'JSONPatch', 'jsonPatch': {'expression': patch}} for patch in PATCHES]
    policy['mutations'] = dice.some(mutations, 1, 2)
    if target.sample.is_namespaced and dice.chance(0.2):
        size = _add_parameters(dice, case, policy, binding)
        policy['mutations'].append(applied(f"Object{{metadata: Object.metadata{{labels: {{'a': string({size})}}}}}}"))
    policy['reinvocationPolicy'] = dice.one('Never', 'IfNeeded')
    case.policies += bound('Mutating', case.namespace, policy, binding)


def _matching(dice: Dice, case: AdmissionCase, target: Target) -> tuple[Obj, Obj]:
    """The specs of a policy and of its binding, which keeps it from the other cases of a batch."""
    rule = matching.rule(dice, target) | dice.optional(0.1, resourceNames=[[target.name]])
    constraints = {'resourceRules': [rule], **matching.selectors(dice)}
    constraints |= dice.optional(0.05, excludeResourceRules=[[rule | {'resourceNames': [target.name]}]])
    variables = [{'name': 'operation', 'expression': 'request.operation'}]
    everything = {'apiGroups': ['*'], 'apiVersions': ['*'], 'resources': ['*/*'], 'operations': ['*']}
    own: Obj = {'resourceRules': [everything | {'resourceNames': [target.name]}]}
    if target.sample.is_namespaced:
        own = {
            'resourceRules': [everything | {'scope': 'Namespaced'}],
            'namespaceSelector': {'matchLabels': {matching.NAME_LABEL: case.namespace}},
        }
    policy = {'matchConstraints': constraints, 'variables': variables, **matching.conditions(dice)}
    return policy, {'matchResources': own}


def _add_parameters(dice: Dice, case: AdmissionCase, policy: Obj, binding: Obj) -> str:
    """Give a policy parameters, and return an expression that reads them."""
    parameters, api_version, expression = dice.choice(PARAMETERS)
    request = creation(parameters, case.namespace)
    if request not in case.setup:
        case.setup.append(request)
    policy['paramKind'] = {'apiVersion': api_version, 'kind': parameters['kind']}
    reference = dice.one({'name': 'params'}, {'name': 'params'}, {'selector': {}}, {'name': 'missing'})
    binding['paramRef'] = reference | {'parameterNotFoundAction': dice.one('Allow', 'Deny')}
    return expression
