"""Draws the rules, selectors and conditions of webhooks and policies. Most of them match the case's request."""

from kcore.meta.objects import Obj
from tests.twin.chains.admission.requests import Target
from tests.twin.chains.dice import Dice

NAME_LABEL = 'kubernetes.io/metadata.name'
REQUIREMENTS = (
    {'key': 'tier', 'operator': 'In', 'values': ['web']},
    {'key': 'tier', 'operator': 'In', 'values': ['db']},
    {'key': 'tier', 'operator': 'NotIn', 'values': ['db']},
    {'key': 'edited', 'operator': 'Exists'},
    {'key': 'edited', 'operator': 'DoesNotExist'},
)
CONDITIONS = (
    'true',
    "request.userInfo.username != 'eve'",
    "request.namespace != 'other'",
    "request.name != 'other'",
    '!request.dryRun',
    'request.kind == request.requestKind',
    '!has(request.subResource)',
    '!has(request.options.fieldManager)',
    'oldObject == null || object == null || object != oldObject',
    "object.metadata.labels.tier == 'web'",
    'object == null || !object.?metadata.?labels.?edited.hasValue()',
    'object == null || has(object.metadata.uid)',
    "authorizer.requestResource.check('get').allowed()",
    "!authorizer.serviceAccount('default', 'default').group('').resource('pods').check('delete').allowed()",
)
"""Expressions for match conditions and validations. Some fail to evaluate for some requests."""


def rule(dice: Dice, target: Target) -> Obj:
    sample = target.sample
    exact = f'{sample.plural}/{target.subresource}'.rstrip('/')
    resource = exact if dice.chance(0.8) else dice.one('*', '*/*', f'{sample.plural}/*', '*/status', sample.plural)
    return {
        # With two wildcards, it would also match the server's own writes.
        'apiGroups': [dice.one(sample.group, '*') if resource == exact else sample.group],
        'apiVersions': [dice.one('*', *sample.versions)],
        'resources': [resource],
        'operations': dice.one([target.operation], [target.operation], ['*'], ['CREATE', 'UPDATE']),
        **dice.optional(0.08, scope=['Cluster', 'Namespaced']),
    }


def selectors(dice: Dice) -> Obj:
    """The selectors and the match policy. They spare the namespaces of the server's own writes and of the twin's."""
    requirements = [{'key': NAME_LABEL, 'operator': 'NotIn', 'values': ['default', 'kube-system']}]
    requirements += dice.some(REQUIREMENTS, 1, 1) if dice.chance(0.12) else []
    of_objects = [{'matchExpressions': [requirement]} for requirement in REQUIREMENTS]
    return {
        'namespaceSelector': {'matchExpressions': requirements},
        **dice.optional(0.15, objectSelector=of_objects, matchPolicy=['Exact']),
    }


def conditions(dice: Dice) -> Obj:
    """The match conditions and the failure policy."""
    drawn = [{'name': f'c{n}', 'expression': text} for n, text in enumerate(dice.some(CONDITIONS, 1, 2))]
    return dice.optional(0.25, matchConditions=[drawn], failurePolicy=['Ignore'])
