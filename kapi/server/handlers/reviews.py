"""The review resources: access reviews and `SelfSubjectReview`. A POST gets its answer in `status`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

import orjson

from kapi.authn.bearer import Identified
from kapi.authn.tokens import BadToken
from kapi.authn.user import ANONYMOUS, User
from kapi.authz.rbac import PolicyRule
from kapi.authz.union import AccessRequest
from kapi.errors import BadRequest, InvalidObject, NotAcceptable
from kapi.kinds.authorization.rules import ignored_selectors
from kapi.registry import metadata
from kapi.registry.kind import Kind
from kapi.registry.options import write_options
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.negotiation import ACCEPTED
from kcore.meta.objects import Obj, spec_of
from kcore.meta.times import format_time


def attributes_of(spec: Obj, user: User) -> AccessRequest:
    """The authorization attributes that a valid review asks about."""
    resource = spec.get('resourceAttributes')
    path = spec.get('nonResourceAttributes')
    if path is not None:
        return AccessRequest(user, path.get('verb') or '', path=path.get('path') or '')
    assert resource is not None

    def at(field: str) -> str:
        return str(resource.get(field) or '')

    return AccessRequest(
        user, at('verb'), at('group'), at('version'), at('resource'), at('subresource'), at('namespace'), at('name')
    )


async def _answer(ctx: Context, review: Obj, user: User) -> Reply:
    decision = await ctx.server.authz.decide(attributes_of(spec_of(review), user))
    status: Obj = {'allowed': decision.verdict == 'allow'}
    if decision.verdict == 'deny':
        status['denied'] = True
    if decision.reason:
        status['reason'] = decision.reason
    errors = '; '.join(ignored_selectors(spec_of(review).get('resourceAttributes') or {}))
    if errors:
        status['evaluationError'] = errors
    review['status'] = status
    return Reply(orjson.dumps(review), 201)


async def self_access(ctx: Context, review: Obj) -> Reply:
    return await _answer(ctx, review, ctx.user)


async def access(ctx: Context, review: Obj) -> Reply:
    spec = spec_of(review)
    extra = {str(k): tuple(map(str, v)) for k, v in (spec.get('extra') or {}).items()}
    user = User(spec.get('user') or '', tuple(spec.get('groups') or ()), spec.get('uid') or '', extra)
    return await _answer(ctx, review, user)


async def self_rules(ctx: Context, review: Obj) -> Reply:
    """`kubectl auth can-i --list`: what RBAC grants; `system:masters` may do everything."""
    namespace = spec_of(review).get('namespace') or ''
    if not namespace:
        raise BadRequest('no namespace on request')
    rules = list(ctx.server.rbac.rules_for(ctx.user, namespace))
    if 'system:masters' in ctx.user.groups:
        rules.append(PolicyRule(('*',), ('*',), ('*',)))
        rules.append(PolicyRule(('*',), paths=('*',)))
    resource = [_resource_rule(r) for r in rules if r.resources]
    paths = [{'verbs': list(r.verbs), 'nonResourceURLs': list(r.paths)} for r in rules if r.paths]
    incomplete = ctx.server.config.authorization_webhook_config_file is not None
    review['status'] = {'resourceRules': resource, 'nonResourceRules': paths, 'incomplete': incomplete}
    return Reply(orjson.dumps(review), 201)


def _resource_rule(rule: PolicyRule) -> Obj:
    found: Obj = {'verbs': list(rule.verbs), 'apiGroups': list(rule.groups), 'resources': list(rule.resources)}
    if rule.names:
        found['resourceNames'] = list(rule.names)
    return found


async def whoami(ctx: Context, review: Obj) -> Reply:
    review['metadata'] = {'creationTimestamp': format_time(ctx.server.env.clock.wall())}
    review['status'] = {'userInfo': ctx.user.info()}
    return Reply(orjson.dumps(review), 201)


async def token(ctx: Context, review: Obj) -> Reply:
    """Answer a TokenReview. An invalid token does not fail the request; the status reports it."""
    spec = spec_of(review)
    if not spec.get('token'):
        raise BadRequest('token is required for TokenReview in authentication')
    bearer = ctx.server.authentication.bearer
    try:
        found = await bearer.identify(str(spec['token']), spec.get('audiences') or bearer.audiences)
        error = 'invalid bearer token'
    except BadToken as e:
        found = None
        error = f'[invalid bearer token, {e}]'
    if spec['token'].startswith(' ') and ctx.server.config.anonymous_auth:  # upstream finds no token in its header
        found = Identified(ANONYMOUS, tuple(spec.get('audiences') or bearer.audiences))
    review['status'] = {'user': {}, **review.get('status', {}), 'error': error}
    review['status'].pop('authenticated', None)
    if found is not None:
        review['status'] = {'authenticated': True, 'user': found.user.info(), 'audiences': list(found.audiences)}
    return Reply(orjson.dumps(review), 201)


REVIEWS: Mapping[tuple[str, str], Callable[[Context, Obj], Awaitable[Reply]]] = {
    ('authorization.k8s.io', 'selfsubjectaccessreviews'): self_access,
    ('authorization.k8s.io', 'subjectaccessreviews'): access,
    ('authorization.k8s.io', 'localsubjectaccessreviews'): access,
    ('authorization.k8s.io', 'selfsubjectrulesreviews'): self_rules,
    ('authentication.k8s.io', 'selfsubjectreviews'): whoami,
    ('authentication.k8s.io', 'tokenreviews'): token,
}


async def review(ctx: Context, kind: Kind) -> Reply:
    """Answer a review. A request for its metadata alone gets 406."""
    if ctx.form.transform:
        raise NotAcceptable(f'only the following media types are accepted: {ACCEPTED}')
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    body = await read_object(ctx, kind, options)
    metadata.wipe(metadata.place(kind, body, ctx.info.namespace), dry_run=True)
    metadata.drop_repeated_owners(body, ctx.warnings)
    errors = list(kind.strategy.validate(body, None))
    if errors:
        raise InvalidObject('', kind.resource.group, '', errors)
    ctx.server.registry.ownership.record(kind, body, None, ctx.write(options))
    return await REVIEWS[kind.resource.group, kind.resource.plural](ctx, body)
