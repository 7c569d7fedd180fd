"""The reviews that ask the authorizers, as `kubectl auth can-i` does. Source: pkg/registry/authorization."""

import orjson

from kapi.authn.user import User
from kapi.authz.conditions import RESOURCE_ATTRIBUTE_NAMES
from kapi.authz.rules import PolicyRule, list_rules
from kapi.authz.selectors import Requirement, Selector
from kapi.authz.union import AccessRequest, join_errors
from kapi.errors import BadRequest
from kapi.kinds.authorization.rules import ignored_selectors, is_understood
from kapi.server.context import Context, Reply
from kcore.meta.objects import Obj, spec_of


async def self_access(ctx: Context, review: Obj) -> Reply:
    return await _decide(ctx, review, ctx.user)


async def access(ctx: Context, review: Obj) -> Reply:
    spec = spec_of(review)
    extra = {key: tuple(values or ()) for key, values in (spec.get('extra') or {}).items()}
    user = User(spec.get('user') or '', tuple(spec.get('groups') or ()), spec.get('uid') or '', extra)
    return await _decide(ctx, review, user)


async def _decide(ctx: Context, review: Obj, user: User) -> Reply:
    spec = spec_of(review)
    decision = await ctx.server.authz.decide(_question(spec, user))
    status: Obj = {'allowed': decision.verdict == 'allow'}
    if decision.verdict == 'deny':
        status['denied'] = True
    if decision.reason:
        status['reason'] = decision.reason
    errors = '; '.join(filter(None, (decision.error, *ignored_selectors(spec.get('resourceAttributes') or {}))))
    if errors:
        status['evaluationError'] = errors
    review['status'] = status
    return Reply(orjson.dumps(review), 201)


def _question(spec: Obj, user: User) -> AccessRequest:
    """What a valid review asks about."""
    path = spec.get('nonResourceAttributes')
    if path is not None:
        return AccessRequest(user, path.get('verb') or '', path=path.get('path') or '')
    attributes = spec['resourceAttributes']
    texts = {field: attributes.get(field) or '' for field in RESOURCE_ATTRIBUTE_NAMES}
    texts['version'] = texts['version'] or '*'
    fields = _selector(attributes, 'fieldSelector')
    labels = _selector(attributes, 'labelSelector')
    return AccessRequest(user, field_selector=fields, label_selector=labels, **texts)


def _selector(attributes: Obj, key: str) -> Selector:
    given = attributes.get(key) or {}
    understood = [r for r in given.get('requirements') or () if is_understood(key, r)]
    requirements = tuple(Requirement(r['key'], r['operator'], tuple(r.get('values') or ())) for r in understood)
    return given.get('rawSelector') or requirements


async def self_rules(ctx: Context, review: Obj) -> Reply:
    """`kubectl auth can-i --list`: the permissions that the authorizers can enumerate."""
    namespace = spec_of(review).get('namespace') or ''
    if not namespace:
        raise BadRequest('no namespace on request')
    found = list_rules(ctx.server.authz, ctx.user, namespace)
    review['status'] = {
        'resourceRules': [_resource_rule(rule) for rule in found.rules if rule.resources],
        'nonResourceRules': [
            {'verbs': rule.verbs, 'nonResourceURLs': rule.paths} for rule in found.rules if rule.paths
        ],
        'incomplete': found.incomplete,
    }
    if found.errors:
        review['status']['evaluationError'] = join_errors(found.errors)
    return Reply(orjson.dumps(review), 201)


def _resource_rule(rule: PolicyRule) -> Obj:
    found: Obj = {'verbs': rule.verbs, 'apiGroups': rule.groups, 'resources': rule.resources}
    if rule.names:
        found['resourceNames'] = rule.names
    return found
