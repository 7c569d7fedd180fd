"""`/kubeling/release`: shows the cluster's Kubernetes release, checks a change to another one, and carries it out."""

from dataclasses import asdict

import orjson

from kapi.admission.typechecking import TypeChecking
from kapi.errors import BadRequest, MethodNotAllowed, UnknownPath
from kapi.migrations import owners
from kapi.release import apis, check, expressions, record
from kapi.server import bodies
from kapi.server.context import Context, Reply
from kcore.bad_setting import BadSetting
from kcore.contracts.owners import OWNERS_CORRECTED
from kcore.features.choice import BROKEN_PATH, CHECK_PATH, RELEASE_PATH, RequestedChoice, parse

FINDINGS_MAX = 2_000
"""The most findings that a release check lists. The rest is only counted."""
_PATHS = frozenset({RELEASE_PATH, CHECK_PATH, BROKEN_PATH})


async def route(ctx: Context) -> Reply:
    """Show, check or change the cluster's release settings. Raises BadRequest for a change that is not possible."""
    server = ctx.server
    asked = (ctx.raw.method, ctx.info.path)
    if asked == ('GET', RELEASE_PATH):
        return await _show(ctx)
    if asked == ('GET', BROKEN_PATH):
        return await _broken(ctx)
    if asked not in {('PUT', RELEASE_PATH), ('POST', CHECK_PATH)}:
        raise MethodNotAllowed if ctx.info.path in _PATHS else UnknownPath(ctx.info.path)
    try:
        requested = parse(RequestedChoice, bodies.parse_object(await bodies.read_body(ctx), 'application/json')[0])
    except ValueError as e:
        raise BadRequest(str(e)) from e
    try:
        if ctx.info.path == CHECK_PATH:
            return await _check(ctx, requested)
        if not server.follows_record:
            raise BadSetting('a test cluster keeps its release; start another one from its snapshot')
        return Reply(orjson.dumps(await record.change(server.cache, requested)))
    except BadSetting as e:
        raise BadRequest(str(e)) from e


async def _show(ctx: Context) -> Reply:
    server = ctx.server
    await server.cache.fresh()
    is_pending = server.follows_record and not owners.is_finished(server.cache)  # a test cluster has no past
    return Reply(orjson.dumps(asdict(server.choice) | {OWNERS_CORRECTED: not is_pending}))


async def _check(ctx: Context, requested: RequestedChoice) -> Reply:
    server = ctx.server
    await server.cache.fresh()
    target = await record.allowed(server.cache, server.choice, requested)
    found = [*check.of_clients(server.deprecated_uses, apis.served_kinds(target))]
    found += [
        one
        async for one in check.of_objects(
            server.cache, server.catalog, target.gates, server.env.disk, server.pod_security
        )
    ]
    found.sort(key=lambda finding: finding.verdict != 'refused')
    return _reply(found, {'from': server.choice, 'to': target})


async def _broken(ctx: Context) -> Reply:
    server = ctx.server
    gates = server.gates
    await server.cache.fresh()
    kinds = [*server.catalog]
    types = TypeChecking(server.catalog.find, server.schemas.node, gates)
    found = [*expressions.of_files(server.authentication.configuration, server.authorization.entries, gates)]
    for objects in server.manifests.objects.values() if server.manifests else ():
        found += (one for obj in objects.values() for one in expressions.of_object(obj, types, gates))
    found += [one async for one in expressions.of_stored(server.cache, kinds, types)]
    if 'objects' in ctx.info.query:
        found += [one async for one in expressions.of_custom_objects(server.cache, kinds, server.env.disk)]
    return _reply(found, {})


def _reply(found: list[check.ReleaseFinding], more: dict[str, object]) -> Reply:
    listed = [finding._asdict() for finding in found[:FINDINGS_MAX]]
    return Reply(orjson.dumps({**more, 'findings': listed, 'total': len(found)}))
