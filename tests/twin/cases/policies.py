"""Validating admission policies and match conditions: what is accepted, and what a bound policy does."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.session import Session

_VERSION = 'admissionregistration.k8s.io/v1'
_RULE = {'apiGroups': [''], 'apiVersions': ['v1'], 'operations': ['CREATE'], 'resources': ['configmaps']}
_PARAMS = {'apiVersion': 'v1', 'kind': 'ConfigMap'}


def _policy(name: str, **spec: Any) -> Obj:
    match = {'resourceRules': [_RULE], 'objectSelector': {'matchLabels': {'policy': name}}}
    spec = {'matchConstraints': match, 'validations': [{'expression': 'true'}], **spec}
    return {'apiVersion': _VERSION, 'kind': 'ValidatingAdmissionPolicy', 'metadata': {'name': name}, 'spec': spec}


def _binding(name: str, **spec: Any) -> Obj:
    spec = {'policyName': name, 'validationActions': ['Deny'], **spec}
    return {
        'apiVersion': _VERSION,
        'kind': 'ValidatingAdmissionPolicyBinding',
        'metadata': {'name': name},
        'spec': spec,
    }


def _judged(policy: str) -> Obj:
    metadata = {'name': 'a', 'labels': {'policy': policy}}
    return {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata, 'data': {'k': 'v'}}


def every_expression_in_every_place(api: Session) -> None:
    variables = [{'name': 'flag', 'expression': 'true'}, {'name': 'maybe', 'expression': 'optional.of(true)'}]
    for source in (
        'true',
        "'a'",
        'null',
        'object.data',
        'params == null',
        'variables.flag',
        'variables.maybe',
        'variables.later',
        "authorizer.path('/').check('get').allowed()",
        'authorizer.requestResource.check("get").reason()',
        "request.uid == ''",
        'request.dryRun',
        'request.name != null',
        'namespaceObject.metadata.name',
        'namespaceObject.metadata.uid',
        "isSemver('1.2.3')",
        "[1, 'a'] == []",
        "int('a') == 1",
        "duration('1s')",
        ' ',
        '(',
        "true ? 'a' : null",
        "jsonpatch.escapeKey('a')",
        'object.data.sort() == []',
    ):
        named = [{'name': 'x', 'expression': source}]
        places: dict[str, Obj] = {
            'validation': {'validations': [{'expression': source}]},
            'message': {'validations': [{'expression': 'true', 'messageExpression': source}]},
            'annotation': {'auditAnnotations': [{'key': 'k', 'valueExpression': source}]},
            'condition': {'matchConditions': named},
            'variable': {'variables': [*variables, *named, {'name': 'later', 'expression': 'true'}]},
        }
        for place, spec in places.items():
            api.note = f'{place}: {source}'
            api.create(_policy('p', **spec), dryRun='All')
            api.create(_policy('p', **{'paramKind': _PARAMS, 'variables': variables, **spec}), dryRun='All')
        hook = {
            'name': 'a.b.example',
            'clientConfig': {'url': 'https://127.0.0.1:1'},
            'sideEffects': 'None',
            'admissionReviewVersions': ['v1'],
            'matchConditions': named,
        }
        hooks = {'apiVersion': _VERSION, 'kind': 'ValidatingWebhookConfiguration', 'metadata': {'name': 'w'}}
        api.create(hooks | {'webhooks': [hook]}, dryRun='All')


def _holds(*sources: str) -> Obj:
    return {'validations': [{'expression': source} for source in sources]}


_FAILS = "object.data.nope == ''"
_WARN = {'validationActions': ['Warn']}
_CHECK = "authorizer.path('/').check('get').allowed()"
_BOUND: dict[str, tuple[Obj, Obj]] = {
    'denies': (_holds('true', 'false'), {}),
    'warns': (_holds('false', _FAILS, '1 > 2'), _WARN),
    'ignores': (_holds(_FAILS, 'false') | {'failurePolicy': 'Ignore'}, {}),
    'forbids': ({'validations': [{'expression': 'false', 'reason': 'Forbidden', 'messageExpression': "' a '"}]}, {}),
    'too-large': ({'validations': [{'expression': 'false', 'reason': 'RequestEntityTooLarge', 'message': ' a '}]}, {}),
    'request': (_holds("request.subResource == ''", 'request.dryRun', 'has(request.options.dryRun)',
        'oldObject == null'), _WARN),
    'namespace': (_holds("namespaceObject.status.phase == 'Active'", 'has(namespaceObject.metadata.labels)'), _WARN),
    'conditions': (_holds('false') | {'matchConditions': [{'name': 'a', 'expression': _FAILS},
        {'name': 'b', 'expression': 'false'}]}, {}),
    'bad-condition': ({'matchConditions': [{'name': 'a', 'expression': "namespaceObject.metadata.name != ''"}]}, _WARN),
    'bad-annotation': ({'auditAnnotations': [{'key': 'k', 'valueExpression': 'string(object.nope)'}]}, _WARN),
    'bad-variable': (_holds('variables.a') | {'variables': [{'name': 'a', 'expression': _FAILS}]}, {}),
    'no-params': ({'paramKind': _PARAMS}, _WARN | {'paramRef': {'name': 'none', 'parameterNotFoundAction': 'Deny'}}),
    'null-params': (_holds('params != null') | {'paramKind': _PARAMS}, {}),
    'no-kind': ({'paramKind': {'apiVersion': 'a.example/v1', 'kind': 'None'}}, {}),
    'two-checks': (_holds(' && '.join([_CHECK] * 2)), {}),
    'three-checks': (_holds(' && '.join([_CHECK] * 3)), {}),
}  # fmt: skip


def bound_policies_judge_a_request(api: Session) -> None:
    for name, (policy, binding) in (_BOUND | {'last': (_holds('false'), {})}).items():
        api.given(_policy(name, **policy))
        api.given(_binding(name, **binding))
    api.until(lambda: not api.create(_judged('last'), dryRun='All').ok)
    for name in _BOUND:
        api.note = name
        api.create(_judged(name), dryRun='All')
