"""The stages that decide whom a request acts as, and whether it is allowed. Source: apiserver pkg/endpoints/filters."""

import html
from collections.abc import Awaitable

from kapi.authn.user import User, extra_in_headers
from kapi.authz import impersonation
from kapi.authz.node import AS_AGENT
from kapi.authz.union import AccessRequest, forbidden
from kapi.errors import BadRequest, quoted
from kapi.server.context import Context, Reply
from kapi.server.gap_cases import record_node_read
from kcore.features import ungated

EXTRA = 'impersonate-extra-'
DECISION = 'authorization.k8s.io/decision'
REASON = 'authorization.k8s.io/reason'


class AuthorizationError(Exception):
    """A request could not be authorized. As upstream, the response is a 500 in plain text, not a Status."""

    def reply(self, ctx: Context) -> Reply:
        text = html.escape(f'Internal Server Error: {quoted(ctx.raw.raw_path)}: {self}\n', quote=False)
        return Reply(text.encode(), 500, 'text/plain; charset=utf-8', {'X-Content-Type-Options': 'nosniff'})


def impersonate(ctx: Context) -> Awaitable[None] | None:
    """`kubectl --as`: act as another user, if allowed."""
    return _impersonate(ctx) if 'impersonate-' in ' '.join(ctx.raw.headers).lower() else None


async def _impersonate(ctx: Context) -> None:
    gates = ctx.server.gates
    wanted = _wanted_user(ctx)
    if not wanted.name:
        if wanted.groups or wanted.extra or wanted.uid:
            error = BadRequest if gates.is_enabled(ungated.IMPERSONATION_NEEDS_USER) else AuthorizationError
            raise error('requested impersonation without impersonating a user')
        return
    modes = gates.is_enabled('ConstrainedImpersonation')
    user, ctx.constraint = await impersonation.impersonate(ctx.server.authz, wanted, _questions(ctx), modes=modes)
    ctx.impersonator = ctx.user.name
    ctx.user = user


def _wanted_user(ctx: Context) -> User:
    headers = ctx.raw.headers
    extra = extra_in_headers(headers, [EXTRA])
    groups = tuple(headers.getall('Impersonate-Group', ()))
    return User(headers.get('Impersonate-User', ''), groups, headers.get('Impersonate-Uid', ''), extra)


async def authorize(ctx: Context) -> None:
    """Check that the user may make the request, and note it for the audit log. Raises Forbidden, AuthorizationError."""
    for question in _questions(ctx):
        decision = await ctx.server.authz.decide(question)
        if decision.verdict == 'allow':
            if decision is AS_AGENT:
                await record_node_read(ctx, question)
            continue
        if decision.error:
            ctx.annotations[REASON] = 'internal error'
            raise AuthorizationError(decision.error)
        ctx.annotations[DECISION] = 'forbid'
        ctx.annotations[REASON] = decision.reason
        raise forbidden(question, decision.reason)
    ctx.annotations[DECISION] = 'allow'
    ctx.annotations[REASON] = decision.reason


def _questions(ctx: Context) -> tuple[AccessRequest, ...]:
    """The permissions that the request needs."""
    info = ctx.info
    if not info.is_resource:
        return (AccessRequest(ctx.user, info.verb, path=info.path),)
    question = AccessRequest(
        ctx.user,
        info.verb,
        info.group,
        info.version,
        info.plural,
        info.subresource,
        info.namespace,
        info.name or info.selected_name,
        '',
        info.field_selector,
        info.label_selector,
    )
    if info.long_running and info.verb == 'get' and not info.group and _needs_create(ctx):
        return question, question._replace(verb='create')
    return (question,)


def _needs_create(ctx: Context) -> bool:
    """Whether a GET also needs the verb `create`.

    A WebSocket begins with GET, but the permission to read must not run commands, not even through a node's proxy.
    """
    info = ctx.info
    upgrades = 'Upgrade' in ctx.raw.headers
    if info.plural == 'pods' and info.subresource in {'exec', 'attach', 'portforward'}:
        return upgrades or ctx.server.gates.is_enabled('AuthorizePodWebsocketUpgradeCreatePermission')
    return upgrades and (info.plural, info.subresource) == ('nodes', 'proxy')
