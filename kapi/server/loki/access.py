"""Which stored logs a user may read: those of the pods whose `pods/log` the user may get now.

The lines of deleted pods also need `pods/history`.
"""

from collections.abc import Sequence

from kapi.authz.union import AccessRequest, forbidden
from kapi.server.context import Context
from kcore.logql.model import Grant, nanoseconds
from kcore.logql.pipeline import LogQuery
from kcore.meta.times import parse_time
from kcore.pacing import Pacer

NAMESPACES = '/registry/namespaces/'
NAMESPACE_ROWS = 50
"""The cost of the authorization for one namespace, in the unit of `kcore.steps`."""


async def require_any(ctx: Context) -> None:
    """Raises Forbidden if the user may read no logs at all. It needs no query, which is costly to compile."""
    everywhere = AccessRequest(ctx.user, 'get', '', 'v1', 'pods', 'log')
    if await _allowed(ctx, everywhere):
        return
    pacer = Pacer()
    for key in list(ctx.server.cache.resource(NAMESPACES).keys):
        await pacer.spend(NAMESPACE_ROWS)
        if await _pods(ctx, everywhere._replace(namespace=key.removeprefix(NAMESPACES))) != []:
            return
    raise forbidden(everywhere)


async def grants(ctx: Context, queries: Sequence[LogQuery]) -> dict[str, Grant] | None:
    """The logs that the user may read, by namespace; None means all.

    Raises Forbidden if the user may read nothing, or nothing of a named namespace.

    A grant starts when its namespace was created: an earlier namespace of that name may have had other users.
    """
    everywhere = AccessRequest(ctx.user, 'get', '', 'v1', 'pods', 'log')
    reads_all = await _allowed(ctx, everywhere)
    past = everywhere._replace(subresource='history')
    if reads_all and await _allowed(ctx, past):
        return None
    named = [query.exact('namespace') for query in queries]
    found: dict[str, Grant] = {}
    pacer = Pacer()
    for entry in list(ctx.server.cache.resource(NAMESPACES).entries.values()):
        await pacer.spend(NAMESPACE_ROWS)
        meta = entry.obj['metadata']
        name = meta['name']
        if name not in named and '' not in named:
            continue
        pods = None if reads_all else await _pods(ctx, everywhere._replace(namespace=name))
        if pods != []:
            found[name] = Grant(since=nanoseconds(parse_time(meta['creationTimestamp'])), pods=pods)
            if not await _allowed(ctx, past._replace(namespace=name)):
                found[name]['starts'] = {}
    for namespace in () if reads_all else named:
        if not found or (namespace and namespace not in found):
            raise forbidden(everywhere._replace(namespace=namespace))
    return found


async def _pods(ctx: Context, question: AccessRequest) -> list[str] | None:
    """The names of the pods in a namespace whose logs the user may read; None means all."""
    if await _allowed(ctx, question):
        return None
    rules = ctx.server.rbac.rules_for(ctx.user, question.namespace)
    names = {name for rule in rules if rule.covers(question) for name in rule.names}
    return [name for name in sorted(names) if await _allowed(ctx, question._replace(name=name))]


async def _allowed(ctx: Context, question: AccessRequest) -> bool:
    return (await ctx.server.authz.decide(question)).verdict == 'allow'
