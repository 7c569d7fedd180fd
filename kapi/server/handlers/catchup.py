"""`/kubeling/caught-up`: a client's wait for the components, and their answers."""

import asyncio

from pydantic_core import ValidationError

from kapi.authz.components import may_speak_for
from kapi.catchup.messages import ANSWER_VALIDATOR
from kapi.catchup.wait import CatchUpWait
from kapi.errors import BadRequest, Denied, Forbidden, MethodNotAllowed, Unavailable, UnknownPath
from kapi.registry.options import text
from kapi.server import bodies
from kapi.server.context import Context, Reply
from kcore.contracts import catchup
from kcore.contracts.pace import KUBERNETES_PACE, POLICY, WEBHOOK
from kcore.meta import status
from kcore.meta.times import parse_duration
from kcore.mistakes import describe

OBSTACLES_SHOWN = 12
SUCCESS = b'{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Success"}\n'


async def route(ctx: Context) -> Reply:
    """Serve a client's catch-up wait, or a component's answer.

    A wait that times out gets 504, which names what lags.
    """
    asked = ctx.raw.method, ctx.info.path
    if asked == ('GET', catchup.CAUGHT_UP_PATH):
        await _wait(ctx)
    elif asked == ('POST', catchup.ANSWER_PATH):
        await _take_answer(ctx)
    elif ctx.info.path in {catchup.CAUGHT_UP_PATH, catchup.ANSWER_PATH}:
        raise MethodNotAllowed
    else:
        raise UnknownPath(ctx.info.path)
    return Reply(SUCCESS)


def component_of(ctx: Context) -> str:
    """The component that sends a request; empty if it names none, or one that its user may not speak for."""
    name = ctx.headers.get(catchup.HEADER, '')
    return name if name and may_speak_for(ctx.user, name) else ''


def is_connected(ctx: Context) -> bool:
    """Whether the request's client is still there."""
    transport = ctx.raw.transport
    return transport is not None and not transport.is_closing()


async def _wait(ctx: Context) -> None:
    server = ctx.server
    timeout_s = _timeout_s(ctx)
    wait = CatchUpWait(server.relay, server.cache, server.env.clock)
    try:
        async with asyncio.timeout(timeout_s):
            has_caught_up = await wait.run(lambda: is_connected(ctx) and not server.cache.closing)
    except TimeoutError:
        lines = wait.obstacles()
        if len(lines) > OBSTACLES_SHOWN:
            lines[OBSTACLES_SHOWN:] = [f'and {len(lines) - OBSTACLES_SHOWN} more']
        message = '\n  '.join([f'the cluster has not caught up within {timeout_s:g}s:', *lines])
        raise Denied(message, reason=status.TIMEOUT, details={}, code=504) from None
    if not has_caught_up:
        raise Unavailable('the API server is stopping', headers={'Retry-After': '1'})
    if server.config.pace == KUBERNETES_PACE:  # each API server renews its delayed copies within this time
        await asyncio.sleep(max(POLICY.seconds, WEBHOOK.seconds))


def _timeout_s(ctx: Context) -> float:
    asked = text(ctx.info.query, 'timeout')
    try:
        timeout_s = parse_duration(asked).total_seconds() if asked else catchup.TIMEOUT_S
    except ValueError as e:
        raise BadRequest(f'invalid timeout: {e}') from None
    if timeout_s <= 0:
        raise BadRequest(f'the timeout must be positive, not {asked}')
    return timeout_s


async def _take_answer(ctx: Context) -> None:
    component = component_of(ctx)
    if not component:
        raise Forbidden(f'User "{ctx.user.name}" cannot answer for "{ctx.headers.get(catchup.HEADER, "")}"')
    try:
        answer = ANSWER_VALIDATOR.validate_json(await bodies.read_body(ctx))
    except ValidationError as e:
        raise BadRequest(f'invalid answer: {describe(e)}') from None
    if ctx.server.relay.takes_answers:
        await ctx.server.relay.channel.send_answer(component, answer)
