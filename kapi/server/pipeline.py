"""The API server's handler chain: `PIPELINE` lists the stages of a request in order.

A stage is a function of the request's `Context`. One that has to wait returns an awaitable. It refuses the request by
raising, and adds its clean-up to `ctx.on_exit`. `serve` turns whatever is raised into an error response.
Admission is no stage: it runs in the handler that `dispatch` calls (see `kapi.registry.store`).
Upstream's counterpart is DefaultBuildHandlerChain in apiserver pkg/server/config.go.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial

import structlog

from kapi import requestinfo, waits
from kapi.authn.user import MASTERS_GROUP
from kapi.errors import (
    ApiError,
    BadRequest,
    DeadlineExceeded,
    TooManyRequests,
    Unauthorized,
    UnknownPath,
    has_own_status,
)
from kapi.flow import inflight, work
from kapi.flow.levels import FlowControlRefusal
from kapi.registry.catalog import key_prefix
from kapi.registry.options import text
from kapi.server import audit, browsers, causes, faults, leniencies, siblings
from kapi.server.accounting import count_long_running, record_metrics
from kapi.server.authorization import AuthorizationError, authorize, impersonate
from kapi.server.connection import Connection, WireResponse
from kapi.server.context import Context, Reply
from kapi.server.dispatch import dispatch
from kapi.server.http2 import UNCLASSIFIED_FLOW, Http2Connection, connection_of, when_abandoned
from kapi.server.respond import choose_form, error_reply, error_text, not_found_text, write_response
from kcore.env.accepting import RESERVE_S, shed
from kcore.env.openfiles import SHORTAGE
from kcore.loop_delay import serves_requests
from kcore.meta.times import parse_duration
from kcore.network.deadlines import Deadline

log = structlog.get_logger('kapi.request')

Stage = Callable[[Context], Awaitable[None] | None]
REFUSED_FLOW = 'refused'
"""The flow-control flow of connections without a known user. It limits how many of their requests are parsed."""
DISCONNECT_GRACE_S = 0.1
"""How long a write may go on after its client has disconnected, which is enough to finish one on a healthy store.

One that still waits, for a leader or a webhook, could later undo the client's next write. kube-apiserver ends it too.
"""
REFUSED_GRACE_S = 0.1
"""How long a surplus connection outlives the refusal of its long request. A client that leaks may never close it."""
_MULTI_SEAT_VERBS = frozenset({'list', 'watch', 'deletecollection'})
"""The verbs whose requests can take more than one seat, because they may read many objects."""


def request_timeout_s(ctx: Context) -> float:
    """The request's timeout, which `timeout=` may shorten. Long-running requests, such as watches, have none."""
    if ctx.info.long_running:
        return math.inf
    limit = ctx.server.config.request_timeout_s
    requested = text(ctx.info.query, 'timeout') if ctx.info.query else None
    if requested:
        limit = min(limit, _parse_timeout(requested) or limit)
    return limit


def _parse_timeout(value: str) -> float:
    """Parse a Go duration such as `32s`, `1m30s` or `500ms` into seconds. Raises BadRequest."""
    try:
        seconds = parse_duration(value).total_seconds()
    except ValueError as e:
        raise BadRequest(f'invalid timeout specified in the request URL - {e}') from None
    return max(0.0, seconds)


async def authenticate(ctx: Context) -> None:
    """Set `ctx.user` from the client certificate or a bearer token. Raises Unauthorized.

    A request without credentials is anonymous.
    """
    try:
        ctx.user = await ctx.server.authn.authenticate(ctx)
    except Unauthorized:
        audit.unauthenticated(ctx)
        raise


def same_origin(ctx: Context) -> None:
    """Guard against cross-site requests. Raises Forbidden if a foreign page uses the browser's client certificate."""
    browsers.check_origin(ctx.raw)


async def fairness(ctx: Context) -> None:
    """API Priority and Fairness: wait for a seat of the request's priority level. Raises FlowControlRefusal.

    A watch keeps its seat only until it has begun, and any request until it waits for another server (`kapi.waits`).
    Other long-running requests take none. A level that is exempt has no seats, so the in-flight limit applies there.
    """
    info = ctx.info
    flow_control = ctx.server.fairness
    caller = ctx.caller
    caller.user = ctx.user.name
    connection = connection_of(ctx.raw)
    if connection and connection.holder is None:
        _count_connection(ctx, connection)
    if not info.long_running or info.verb == 'watch':
        ticket = flow_control.classify(info, ctx.user)
        flow_control.loop_budget.note_request(ticket.flow)
        ctx.response_headers |= ticket.headers
        if connection:
            # The flow limits how fast the connection's next requests are parsed. Only system:masters is exempt.
            # Any client's health probes skip the queues below, so without this limit a flood of them would
            # occupy the event loop.
            connection.flow = '' if MASTERS_GROUP in ctx.user.groups else ticket.flow
        if inflight.exempt(info, ctx.user):
            caller.places = None
        else:
            seats = _seats(ctx, ticket.level.width_max) if info.verb in _MULTI_SEAT_VERBS else 1
            ctx.seat = await flow_control.enter(ticket, seats)
            caller.seats.append(ctx.seat.leave)
            if not info.long_running:
                in_flight = ctx.server.in_flight
                key = in_flight.enter(info, caller.user, is_limited=ticket.level.exempt)
                caller.seats.append(partial(in_flight.leave, key))
    ctx.passed_flow_control = True


def _count_connection(ctx: Context, connection: Connection | Http2Connection) -> None:
    """Count a connection for the user of its first request, and close it after that one if it is surplus."""
    shortage = connection.count_for(ctx.impersonator or ctx.user.name)
    if not shortage or inflight.is_system(ctx.user) or connection.transport is None:
        return
    connection.shortage = shortage
    grace_s = REFUSED_GRACE_S if ctx.info.long_running else RESERVE_S
    if isinstance(connection, Connection):
        ctx.response_headers['Connection'] = 'close'
        shed(connection.transport, lambda: connection.busy, grace_s)
    else:
        shed(connection.transport, lambda: connection.handlers, grace_s)


def _seats(ctx: Context, seats_max: int) -> int:
    """The number of seats that the request takes, at most `seats_max`."""
    info = ctx.info
    server = ctx.server
    if seats_max == 1:
        return 1
    kind = server.catalog.find(info.group, info.version, info.plural)
    if kind is None:
        return 1
    return work.width(info, len(server.cache.resource(key_prefix(kind.storage or kind.resource)).keys), seats_max)


def negotiate(ctx: Context) -> None:
    """Find the aggregated API server for the path, or else negotiate the response's media type.

    Raises NotAcceptable.
    """
    ctx.remote = ctx.server.aggregator.remote_of(ctx.info.path)
    if ctx.remote is None and ctx.info.is_resource and ctx.info.subresource not in requestinfo.LONG_SUBRESOURCES:
        choose_form(ctx)


def hold_place(ctx: Context) -> None:
    """Take a place for a stream that another server feeds. Raises TooManyRequests.

    Only the cluster's own components may keep a connection in the reserve of descriptors or beyond their share.
    """
    info = ctx.info
    if not info.long_running:
        return
    connection = connection_of(ctx.raw)
    if connection and connection.is_in_reserve and not inflight.is_system(ctx.user):
        raise TooManyRequests(f'the API server {SHORTAGE}')
    if connection and connection.shortage:
        raise TooManyRequests(connection.shortage)
    if ctx.remote is not None:  # a request to an aggregated API takes its own
        return
    if info.subresource in requestinfo.LONG_SUBRESOURCES or info.path == requestinfo.LOG_TAIL:
        stack = ExitStack()
        stack.enter_context(waits.waiting_for(waits.STREAMS))
        ctx.on_exit.append(stack.close)
    ctx.caller.places = None  # a response that has begun cannot be refused


PIPELINE: tuple[Stage, ...] = (
    siblings.see_earlier_writes,
    authenticate,
    audit.audit,
    same_origin,
    impersonate,
    faults.before_request,
    fairness,
    authorize,
    causes.attribute_write,
    negotiate,
    count_long_running,
    hold_place,
    dispatch,
    faults.before_response,
)


async def run_stages(ctx: Context) -> None:
    """Run `PIPELINE` within the request's timeout, and then the stages' clean-ups. Raises DeadlineExceeded."""
    ctx.caller.places = ctx.server.places
    waits.CALLER.set(ctx.caller)
    try:
        deadline = Deadline(ctx.server.deadlines, request_timeout_s(ctx))
        with deadline:
            if ctx.raw.method != 'GET' and not ctx.info.long_running:
                when_abandoned(ctx.raw, partial(ctx.server.deadlines.move, deadline, DISCONNECT_GRACE_S))
            for stage in PIPELINE:
                awaitable = stage(ctx)
                if awaitable is not None:
                    await awaitable
    except TimeoutError as e:
        raise DeadlineExceeded from e
    finally:
        ctx.caller.end()
        for clean_up in ctx.on_exit:
            clean_up()


@serves_requests(lambda ctx: f'{ctx.raw.method} {ctx.info.path:.200}')
async def serve(ctx: Context) -> WireResponse:
    """Serve one request: run its stages, record its metrics and its audit event, and respond, also to an error."""
    clock = ctx.server.env.clock
    started_at = clock.monotonic()
    crashed = terminated = False
    try:
        await run_stages(ctx)
        reply = ctx.reply
        assert reply is not None, 'dispatch leaves a reply'
        causes.record_scheduler_verdicts(ctx)
        if ctx.warnings:
            leniencies.record_warned(ctx)
    except UnknownPath:
        reply = not_found_text()
    except AuthorizationError as e:
        reply = e.reply(ctx)
    except ApiError as e:
        terminated = isinstance(e, FlowControlRefusal | DeadlineExceeded)
        causes.record_refusal(ctx, e)
        reply = error_reply(e)
    except ConnectionResetError, asyncio.CancelledError:
        audit.client_disconnected(ctx)
        raise  # the client has disconnected
    except Exception as e:
        crashed = not has_own_status(e)
        if crashed:
            log.error('request crashed', path=ctx.info.path, method=ctx.raw.method, exc_info=e)
        reply = error_text(e) if crashed and ctx.info.path.startswith('/openapi/') else error_reply(e)
    finally:
        causes.clear_attribution(ctx)
    record_metrics(ctx, reply.status, clock.monotonic() - started_at, terminated=terminated)
    audit.response_complete(ctx, reply, crashed=crashed)
    if ctx.server.on_response is not None:
        ctx.server.on_response(reply.status, reply.body if isinstance(reply, Reply) else None, ctx.warnings)
    if not ctx.passed_flow_control:
        await _delay_refusal(ctx)
    return await write_response(ctx, reply) if isinstance(reply, Reply) else reply


async def _delay_refusal(ctx: Context) -> None:
    """Let other requests run before a refusal is sent, because the client may retry at once."""
    connection = connection_of(ctx.raw)
    if connection and connection.holder is None:
        _count_connection(ctx, connection)
    if connection and connection.flow in {'', UNCLASSIFIED_FLOW}:
        connection.flow = REFUSED_FLOW
    await ctx.server.fairness.loop_budget.refusals.wait_for_budget()
