"""The stages of a request, in order: read `PIPELINE` from top to bottom.

A stage is a function of the context; one that has to wait returns an awaitable. It refuses by raising, and leaves
what must be undone at the end in `ctx.on_exit`. `serve` turns whatever is raised into a Status.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from functools import partial

import structlog

from kapi import requestinfo
from kapi.authn.user import MASTERS
from kapi.errors import ApiError, BadRequest, DeadlineExceeded, Unauthorized, UnknownPath, known
from kapi.flow import inflight, work
from kapi.flow.levels import Refused
from kapi.registry.catalog import key_prefix
from kapi.registry.options import text
from kapi.server import audit, browsers, causes, faults, siblings
from kapi.server.accounting import account, count_long_running
from kapi.server.authorization import NoDecision, authorize, impersonate
from kapi.server.connection import Answer
from kapi.server.context import Context, Reply
from kapi.server.dispatch import dispatch
from kapi.server.http2 import UNKNOWN, connection_of, when_abandoned
from kapi.server.respond import choose_form, error_reply, finish, not_found_text
from kcore.loop_delay import serves_requests
from kcore.meta.times import parse_duration
from kcore.network.deadlines import Deadline

log = structlog.get_logger('kapi.request')

Stage = Callable[[Context], Awaitable[None] | None]
REFUSED = 'refused'
"""The flow-control flow of connections without a known user. It limits how many of their requests are parsed."""
ABANDONED_S = 0.1
"""How long a write may go on after its client has left, which is enough to finish one on a healthy store.

One that still waits, for a leader or a webhook, could later undo the client's next write. kube-apiserver ends it too.
"""
_WIDE = frozenset({'list', 'watch', 'deletecollection'})


def time_limit(ctx: Context) -> float:
    """The request's deadline in seconds, which `timeout=` may shorten. Watches and streams have none."""
    if ctx.info.long_running:
        return math.inf
    limit = ctx.server.config.request_timeout_s
    asked = text(ctx.info.query, 'timeout') if ctx.info.query else None
    if asked:
        limit = min(limit, go_duration(asked) or limit)
    return limit


def go_duration(value: str) -> float:
    """Parse a Go duration such as `32s`, `1m30s` or `500ms` into seconds. Raises BadRequest."""
    try:
        seconds = parse_duration(value).total_seconds()
    except ValueError as e:
        raise BadRequest(f'invalid timeout specified in the request URL - {e}') from None
    return max(0.0, seconds)


async def authenticate(ctx: Context) -> None:
    """Identify the user by client certificate, then by token.

    A request without credentials is anonymous. Raises Unauthorized.
    """
    try:
        ctx.user = await ctx.server.authn.authenticate(ctx)
    except Unauthorized:
        audit.unauthenticated(ctx)
        raise


def same_origin(ctx: Context) -> None:
    """Raises Forbidden when a foreign web page uses the browser's client certificate."""
    browsers.check_origin(ctx.raw)


async def fairness(ctx: Context) -> None:
    """Wait for a seat of the request's priority level; a watch keeps it until it has begun. Raises Refused."""
    info = ctx.info
    fair = ctx.server.fairness
    if not info.long_running or info.verb == 'watch':
        ticket = fair.classify(info, ctx.user)
        fair.turns.note_request(ticket.flow)
        ctx.answer_headers |= ticket.headers
        connection = connection_of(ctx.raw)
        if connection:
            # Probes are exempt for all users, so they may begin at any time, but are not all read at once.
            connection.flow = '' if MASTERS in ctx.user.groups else ticket.flow
        if not inflight.exempt(info, ctx.user):
            ctx.seat = await fair.enter(ticket, _width(ctx, ticket.level.width_max) if info.verb in _WIDE else 1)
            ctx.on_exit.append(ctx.seat.leave)
    ctx.admitted = True


def in_flight_limit(ctx: Context) -> None:
    """Count the request against the in-flight limit, or refuse it with 429. A request that needs no seat is exempt."""
    if ctx.seat is not None and not ctx.info.long_running:
        in_flight = ctx.server.in_flight
        ctx.on_exit.append(partial(in_flight.leave, in_flight.enter(ctx.info)))


def _width(ctx: Context, most: int) -> int:
    """The number of seats that the request takes, at most `most`."""
    info = ctx.info
    server = ctx.server
    if most == 1:
        return 1
    kind = server.catalog.find(info.group, info.version, info.plural)
    if kind is None:
        return 1
    return work.width(info, len(server.cache.resource(key_prefix(kind.storage or kind.resource)).keys), most)


def negotiate(ctx: Context) -> None:
    """Decide which server serves the request, and in which form. Raises NotAcceptable."""
    ctx.remote = ctx.server.aggregator.remote_of(ctx.info.path)
    if ctx.remote is None and ctx.info.is_resource and ctx.info.subresource not in requestinfo.LONG_SUBRESOURCES:
        choose_form(ctx)


PIPELINE: tuple[Stage, ...] = (
    siblings.see_earlier_writes,
    authenticate,
    audit.audit,
    same_origin,
    impersonate,
    faults.before_request,
    fairness,
    in_flight_limit,
    authorize,
    causes.attribute,
    negotiate,
    count_long_running,
    dispatch,
    faults.before_answer,
)


async def run_stages(ctx: Context) -> None:
    try:
        deadline = Deadline(ctx.server.deadlines, time_limit(ctx))
        with deadline:
            if ctx.raw.method != 'GET' and not ctx.info.long_running:
                when_abandoned(ctx.raw, partial(ctx.server.deadlines.move, deadline, ABANDONED_S))
            for stage in PIPELINE:
                waiting = stage(ctx)
                if waiting is not None:
                    await waiting
    except TimeoutError as e:
        raise DeadlineExceeded from e
    finally:
        for undo in ctx.on_exit:
            undo()


@serves_requests(lambda ctx: f'{ctx.raw.method} {ctx.info.path:.200}')
async def serve(ctx: Context) -> Answer:
    """Answer one request, whatever happens."""
    clock = ctx.server.env.clock
    begun = clock.monotonic()
    crashed = terminated = False
    try:
        await run_stages(ctx)
        reply = ctx.reply
        assert reply is not None, 'dispatch leaves a reply'
        causes.accepted(ctx)
    except UnknownPath:
        reply = not_found_text()
    except NoDecision as e:
        reply = e.reply(ctx)
    except ApiError as e:
        terminated = isinstance(e, Refused | DeadlineExceeded)
        causes.refused(ctx, e)
        reply = error_reply(e)
    except (ConnectionResetError, asyncio.CancelledError):
        audit.left(ctx)
        raise  # the client left
    except Exception as e:
        crashed = not known(e)
        if crashed:
            log.error('request crashed', path=ctx.info.path, method=ctx.raw.method, exc_info=e)
        reply = error_reply(e)
    finally:
        causes.forget(ctx)
    account(ctx, reply.status, clock.monotonic() - begun, terminated=terminated)
    audit.answered(ctx, reply, crashed=crashed)
    if ctx.server.on_answer is not None:
        ctx.server.on_answer(reply.status, reply.body if isinstance(reply, Reply) else None, ctx.warnings)
    if not ctx.admitted:
        await _refuse(ctx)
    return await finish(ctx, reply) if isinstance(reply, Reply) else reply


async def _refuse(ctx: Context) -> None:
    """Let other requests run before a refusal is sent, because the client may retry at once."""
    connection = connection_of(ctx.raw)
    if connection and connection.flow in {'', UNKNOWN}:
        connection.flow = REFUSED
    await ctx.server.fairness.turns.refusals.turn()
