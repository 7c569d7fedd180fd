"""`serviceaccounts/token`: a token for an account, perhaps bound to a pod, secret or node. Source: TokenREST."""

from __future__ import annotations

from datetime import timedelta

import orjson

from kapi.authn.tokens import BoundObject
from kapi.errors import BadRequest, Conflict, InvalidObject
from kapi.kinds.base import put_defaults
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind
from kapi.registry.metadata import wipe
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
_BINDABLE = {('v1', 'Pod'): PODS, ('v1', 'Secret'): SECRETS, ('v1', 'Node'): NODES}


async def token(ctx: Context, kind: Kind) -> Reply:
    """Issue a token for a ServiceAccount. Raises InvalidObject, NotFound, BadRequest, Conflict."""
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    request = await read_object(ctx, kind, options, what=TOKEN_REQUESTS)
    namespace = ctx.info.namespace
    name = ctx.info.name
    checks_uid = ctx.server.gates.is_open('TokenRequestServiceAccountUIDValidation')
    if not checks_uid:
        wipe(request['metadata'], dry_run=True)
    put_defaults(request['spec'], expirationSeconds=LIFETIME_S)
    ctx.server.registry.ownership.record(TOKEN_REQUESTS, request, None, ctx.write(options))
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
    if options.dry_run:
        request['status'] = {'token': '', 'expirationTimestamp': format_time(expires)}
    else:
        made = ctx.server.tokens.issue(account, spec['audiences'], lifetime_s, bound)
        request['status'] = {'token': made, 'expirationTimestamp': format_time(expires)}
    return Reply(orjson.dumps(request), 201)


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
    if not ref:
        return ()
    kind_name = str(ref.get('kind'))
    name = str(ref.get('name') or '')
    uid = str(ref.get('uid') or '')
    resource = _BINDABLE.get((ref.get('apiVersion') or 'v1', kind_name))
    if resource is None:
        group, _, version = str(ref.get('apiVersion') or '').rpartition('/')
        raise BadRequest(f'cannot bind token to object of type {group}/{version}, Kind={kind_name}')
    kind = ctx.server.catalog.find('', 'v1', resource.plural)
    assert kind is not None, 'pods, secrets and nodes are built in'
    # The account was read a moment ago: what the cache holds since then is new enough for the rest.
    obj = (await ctx.server.registry.get(kind, namespace if resource.namespaced else '', name, any_version=True)).obj
    if uid and obj['metadata']['uid'] != uid:
        why = f'the UID in the bound object reference ({uid}) does not match the UID in record'
        raise Conflict.of(resource, name, f'{why}. The object might have been deleted and then recreated')
    found = BoundObject(kind_name, name, obj['metadata']['uid'])
    if resource is not PODS:
        return (found,)
    if (obj['spec'].get('serviceAccountName') or 'default') != account:
        why = 'to pod running with different serviceaccount name.'
        raise BadRequest(f'cannot bind token for serviceaccount "{account}" {why}')
    node = _node(ctx, obj)
    return (found, node) if node is not None else (found,)


def _node(ctx: Context, pod: Obj) -> BoundObject | None:
    name = pod['spec'].get('nodeName')
    entry = ctx.server.cache.peek(f'/registry/nodes/{name}') if name else None
    return BoundObject('Node', name, entry.obj['metadata']['uid']) if entry is not None else None
