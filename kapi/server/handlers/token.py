"""`serviceaccounts/token`: a token for an account, perhaps bound to a pod, secret or node. Source: TokenREST."""

from datetime import timedelta

import orjson

from kapi.admission.plugins.service_account import TOKEN_LIFETIME_S
from kapi.authn.tokens import BoundObject
from kapi.errors import BadRequest, Conflict, InvalidObject
from kapi.kinds.base import put_defaults
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind
from kapi.registry.metadata import drop_system_fields
from kapi.registry.options import write_options
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.handlers.admit import mutate_new
from kcore.meta.gvk import NODES, PODS, SECRETS, Resource
from kcore.meta.objects import Obj, uid_of
from kcore.meta.times import format_time

TOKEN_REQUESTS = Kind(Resource('authentication.k8s.io', 'v1', 'tokenrequests', 'TokenRequest'))
_BY_KIND = Resource('authentication.k8s.io', 'v1', 'TokenRequest', '')
"""The resource that a TokenRequest's Conflict error names. Upstream uses the kind there, not the plural."""
LIFETIME_S = 3_600
LIFETIME_S_MIN = 600
LIFETIME_S_MAX = 1 << 32
_BINDABLE = {'Pod': PODS, 'Secret': SECRETS, 'Node': NODES}


async def token(ctx: Context, kind: Kind) -> Reply:
    """Issue a token for a ServiceAccount. Raises InvalidObject, NotFound, BadRequest, Conflict."""
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    request = await read_object(ctx, kind, options, what=TOKEN_REQUESTS)
    namespace = ctx.info.namespace
    name = ctx.info.name
    checks_uid = ctx.server.gates.is_enabled('TokenRequestServiceAccountUIDValidation')
    if not checks_uid:
        drop_system_fields(request['metadata'])
    put_defaults(request['spec'], expirationSeconds=LIFETIME_S)
    await ctx.server.registry.ownership.record(TOKEN_REQUESTS, request, None, ctx.write(options))
    attributes = await mutate_new(ctx, kind, TOKEN_REQUESTS, request, options)
    meta = request['metadata']
    for key, wanted in (('name', name), ('namespace', namespace)):
        if meta.setdefault(key, wanted) != wanted:
            broken = invalid(f'metadata.{key}', meta[key], f'must match the service account {key} if specified')
            raise InvalidObject('TokenRequest', 'authentication.k8s.io', name, [broken])
    account = (await ctx.server.registry.get(kind, namespace, name)).obj
    given = meta.get('uid')
    if checks_uid and given and given != uid_of(account):
        why = f'the UID in the token request ({given}) does not match the UID of the service account'
        raise Conflict.of(_BY_KIND, name, f'{why} ({uid_of(account)})')
    spec = request['spec']
    put_defaults(spec, expirationSeconds=LIFETIME_S)  # a patch may have removed it
    lifetime_s = spec['expirationSeconds']
    _check_lifetime(lifetime_s)
    spec['audiences'] = spec.get('audiences') or list(ctx.server.tokens.audiences)
    meta['creationTimestamp'] = format_time(ctx.server.env.clock.wall())
    if checks_uid:
        meta['uid'] = uid_of(account)
    request['status'] = {'token': '', 'expirationTimestamp': None}
    await ctx.server.admission.validate(attributes)
    bound = await _bound(ctx, namespace, name, spec.get('boundObjectRef'))
    expires = ctx.server.env.clock.wall() + timedelta(seconds=lifetime_s)
    made = _issue(ctx, account, spec, bound)
    request['status'] = {'token': '' if options.dry_run else made, 'expirationTimestamp': format_time(expires)}
    return Reply(orjson.dumps(request), 201)


def _issue(ctx: Context, account: Obj, spec: Obj, bound: tuple[BoundObject, ...]) -> str:
    """Sign the token. The one that admission mounts into every pod is known by its odd lifetime, and is extended."""
    tokens = ctx.server.tokens
    lifetime_s = spec['expirationSeconds']
    extended = (
        ctx.server.config.service_account_extend_token_expiration
        and lifetime_s == TOKEN_LIFETIME_S
        and any(one.kind == 'Pod' for one in bound)
        and set(spec['audiences']) <= set(tokens.audiences)
    )
    token_id = ctx.server.env.new_uid()
    ctx.annotations['authentication.kubernetes.io/issued-credential-id'] = f'JTI={token_id}'
    return tokens.issue(account, spec['audiences'], lifetime_s, bound, extended=extended, token_id=token_id)


def _check_lifetime(lifetime_s: int) -> None:
    why = ''
    if lifetime_s < LIFETIME_S_MIN:
        why = 'may not specify a duration less than 10 minutes'
    elif lifetime_s > LIFETIME_S_MAX:
        why = 'may not specify a duration larger than 2^32 seconds'
    if why:
        raise InvalidObject(
            'TokenRequest', 'authentication.k8s.io', '', [invalid('spec.expirationSeconds', lifetime_s, why)]
        )


async def _bound(ctx: Context, namespace: str, account: str, ref: Obj | None) -> tuple[BoundObject, ...]:
    """The objects to which the token is bound. For a pod, its node is included."""
    if ref is None:
        return ()
    kind_name = str(ref.get('kind') or '')
    name = str(ref.get('name') or '')
    uid = str(ref.get('uid') or '')
    group, _, version = str(ref.get('apiVersion') or '').rpartition('/')
    resource = _BINDABLE.get(kind_name)
    if group or resource is None:
        raise BadRequest(f'cannot bind token to object of type {group}/{version}, Kind={kind_name}')
    if not name:
        raise BadRequest('Name parameter required.')
    kind = ctx.server.catalog.find('', 'v1', resource.plural)
    assert kind is not None, 'pods, secrets and nodes are built in'
    # The account was read a moment ago: what the cache holds since then is new enough for the rest.
    obj = (await ctx.server.registry.get(kind, namespace if resource.namespaced else '', name, any_version=True)).obj
    if resource is PODS and (obj['spec'].get('serviceAccountName') or 'default') != account:
        why = 'to pod running with different serviceaccount name.'
        raise BadRequest(f'cannot bind token for serviceaccount "{account}" {why}')
    if uid and uid_of(obj) != uid:
        why = f'the UID in the bound object reference ({uid}) does not match the UID in record'
        by_kind = Resource('', 'v1', kind_name, '')
        raise Conflict.of(by_kind, name, f'{why}. The object might have been deleted and then recreated')
    found = BoundObject(kind_name, name, uid_of(obj))
    node_name = obj['spec'].get('nodeName') if resource is PODS else ''
    if not node_name:
        return (found,)
    node = ctx.server.cache.peek(f'/registry/nodes/{node_name}')
    return found, BoundObject('Node', node_name, '' if node is None else uid_of(node.obj))
