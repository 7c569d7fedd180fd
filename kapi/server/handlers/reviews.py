"""The review resources: access reviews and `SelfSubjectReview`. A POST gets its answer in `status`."""

from collections.abc import Awaitable, Callable, Mapping

import orjson

from kapi.authn.identity import BadToken
from kapi.errors import BadRequest, InvalidObject, NotAcceptable
from kapi.registry import metadata
from kapi.registry.encoding import weigh
from kapi.registry.kind import Kind
from kapi.registry.options import write_options
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.handlers.access_reviews import access, self_access, self_rules
from kapi.server.negotiation import ACCEPTED
from kcore.meta.objects import Obj, spec_of
from kcore.meta.times import format_time


async def whoami(ctx: Context, review: Obj) -> Reply:
    review['metadata'] = {'creationTimestamp': format_time(ctx.server.env.clock.wall())}
    review['status'] = {'userInfo': ctx.user.info()}
    return Reply(orjson.dumps(review), 201)


async def token(ctx: Context, review: Obj) -> Reply:
    """Answer a TokenReview. An invalid token does not fail the request; the status reports it."""
    spec = spec_of(review)
    if not spec.get('token'):
        raise BadRequest('token is required for TokenReview in authentication')
    review['status'] = {'user': {}, **review.get('status', {})}
    review['status'].pop('authenticated', None)
    try:
        found = await ctx.server.authn.review_token(spec['token'], spec.get('audiences') or ())
    except BadToken as e:
        found = None
        review['status']['error'] = str(e)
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
    metadata.drop_system_fields(metadata.set_namespace(kind, body, ctx.info.namespace))
    await ctx.server.worker.run(ctx.load, metadata.drop_repeated_owners, body, ctx.warnings)
    errors = await ctx.server.worker.run(ctx.load, lambda: list(kind.strategy.validate(body, None)))
    weigh(body, None, ctx.load)
    if errors:
        raise InvalidObject('', kind.resource.group, '', errors)
    await ctx.server.registry.ownership.record(kind, body, None, ctx.write(options))
    return await REVIEWS[kind.resource.group, kind.resource.plural](ctx, body)
