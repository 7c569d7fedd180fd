"""The audit stage: the events for the arrival of a request and for its response.

It also records bad credentials, refusals and clients that disconnect.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any, Literal

import orjson
from aiohttp import web

from kapi.audit.audit import PATCH_ANNOTATION, secret
from kapi.authn.user import User
from kapi.errors import ApiError
from kapi.server.bodies import parse_yaml
from kapi.server.context import Context, Reply
from kapi.server.negotiation import JSON, PROTOBUF, YAML
from kcore.meta.objects import Obj
from kcore.meta.times import format_micro

BODY_BYTES_MAX = 100 * 1024
"""A larger body is left out and the event annotated as truncated (upstream's figure for an event)."""
TRUNCATED = {'audit.k8s.io/truncated': 'true'}
_APPLY = 'application/apply-patch+yaml'


UNIDENTIFIED = User('')
"""The user of a request with invalid credentials. No audit rule for users or groups matches it."""
Stage = Literal['RequestReceived', 'ResponseStarted', 'ResponseComplete', 'Panic']


def audit(ctx: Context) -> None:
    """Choose the audit level, and log the request's arrival. This stage runs after authentication."""
    if _begin(ctx, ctx.user):
        _write(ctx, 'RequestReceived')


def unauthenticated(ctx: Context) -> None:
    """Audit a request with invalid credentials. As upstream, it is logged at the stage ResponseStarted."""
    if _begin(ctx, UNIDENTIFIED):
        assert ctx.audit_event is not None
        ctx.audit_event['user'] = {}
        status = {'metadata': {}, 'code': HTTPStatus.UNAUTHORIZED, 'message': 'Authentication failed'}
        _write(ctx, 'ResponseStarted', {'responseStatus': status})
        ctx.audit_event = None


def started(ctx: Context, code: int) -> None:
    """Log the stage ResponseStarted of a long-running request, before its headers are sent."""
    if ctx.info.long_running:
        _write(ctx, 'ResponseStarted', {'responseStatus': {'metadata': {}, 'code': code}})


def left(ctx: Context) -> None:
    """Log that the client closed the connection before it was answered."""
    status = {'metadata': {}, 'code': HTTPStatus.OK, 'status': 'Success', 'message': 'Connection closed early'}
    _write(ctx, 'ResponseComplete', {'responseStatus': status, 'annotations': _annotations(ctx)})


def answered(ctx: Context, reply: Reply | web.StreamResponse, *, crashed: bool = False) -> None:
    event = ctx.audit_event
    stage: Stage = 'Panic' if crashed else 'ResponseComplete'
    if event is None or stage in ctx.audit.omitted:
        return
    event |= {'responseStatus': _status(ctx, reply), 'annotations': _annotations(ctx)}
    for field, body, media in _bodies(ctx, reply):
        shown = b'' if body is None or len(body) > BODY_BYTES_MAX else _shown(ctx, body, media)
        if body is None or max(len(body), len(shown)) > BODY_BYTES_MAX:
            event['annotations'] |= TRUNCATED
        elif shown:
            event[field] = orjson.Fragment(shown)
    _write(ctx, stage)


def _begin(ctx: Context, user: User) -> bool:
    """Decide the request's audit level and prepare its event. Returns whether the request is audited."""
    audit_log = ctx.server.audit_log
    if audit_log is None:
        return False
    ctx.audit = audit_log.policy.decide(ctx.info, user)
    if ctx.audit.level != 'None':
        ctx.audit_event = _event(ctx)
    return ctx.audit_event is not None


def _write(ctx: Context, stage: Stage, more: Mapping[str, Any] | None = None) -> None:
    audit_log = ctx.server.audit_log
    event = ctx.audit_event
    if audit_log is None or event is None or stage in ctx.audit.omitted:
        return
    if ctx.impersonator:
        event['impersonatedUser'] = ctx.user.info()
    if ctx.constraint:
        event['authenticationMetadata'] = {'impersonationConstraint': ctx.constraint}
    audit_log.write(stage, {**event, **(more or {})})


def _annotations(ctx: Context) -> dict[str, str]:
    """The audit annotations. A webhook's patch is included only at levels that keep the request's body."""
    kept = ctx.audit.request_body
    return {k: v for k, v in ctx.annotations.items() if kept or not k.startswith(PATCH_ANNOTATION)}


def _status(ctx: Context, reply: Reply | web.StreamResponse) -> Obj:
    """The response's code and, for an error, its reason.

    For a Secret it is the code alone, because the reason may quote the Secret.
    """
    status: Obj = {'metadata': {}, 'code': reply.status}
    if reply.status < HTTPStatus.BAD_REQUEST or secret(ctx.info) or not isinstance(reply, Reply):
        return status
    if reply.content_type == JSON and isinstance(reply.body, bytes) and reply.body:
        body = orjson.loads(reply.body)
        status |= {k: body[k] for k in ('status', 'reason', 'message') if k in body}
    return status


def _bodies(ctx: Context, reply: Reply | web.StreamResponse) -> Iterator[tuple[str, bytes | None, str]]:
    """The bodies that the audit level keeps, each as (field of the event, body, media type). Streams have none.

    The body is None if it is sent in parts: such a body exceeds the limit, and can be read only once.
    """
    if ctx.audit_body:
        media = ctx.raw.headers.get('Content-Type', '').partition(';')[0].strip().lower()
        yield 'requestObject', ctx.audit_body, media
    reply = ctx.audit_reply or reply
    if ctx.audit.response_body and isinstance(reply, Reply) and reply.body:
        yield 'responseObject', reply.body if isinstance(reply.body, bytes) else None, reply.content_type


def _shown(ctx: Context, body: bytes, media: str) -> bytes:
    """A body converted to JSON for the audit log; empty if it is unreadable. YAML aliases can make it larger."""
    try:
        if media == PROTOBUF:
            value = ctx.server.schemas.decode_protobuf(body)
        elif media in {YAML, _APPLY}:
            value = parse_yaml(body)[0]
        elif media in {'', JSON} or media.endswith('+json'):
            value = orjson.loads(body)
        else:
            return b''
        if ctx.audit.omit_managed_fields:
            _drop_managed_fields(value)
        return orjson.dumps(value, option=orjson.OPT_NON_STR_KEYS)
    except (ApiError, ValueError, TypeError):  # also what is nested deeper than JSON is written
        return b''


def _drop_managed_fields(value: Any) -> None:
    """Remove managedFields from an object, or from every item of a list."""
    items = value.get('items') if isinstance(value, dict) else None
    for obj in (value, *(items if isinstance(items, list) else ())):
        meta = obj.get('metadata') if isinstance(obj, dict) else None
        if isinstance(meta, dict):
            meta.pop('managedFields', None)


def _event(ctx: Context) -> Obj:
    info = ctx.info
    event: Obj = {
        'level': ctx.audit.level,
        'auditID': ctx.audit_id,
        'requestURI': ctx.raw.raw_path,
        'verb': info.verb,
        'user': ctx.user.info(),
        'sourceIPs': [ctx.raw.remote or ''],
        'userAgent': ctx.user_agent,
        'requestReceivedTimestamp': format_micro(ctx.server.env.clock.wall()),
    }
    if info.is_resource:
        ref = {
            'resource': info.plural,
            'namespace': info.namespace,
            'name': info.name,
            'apiGroup': info.group,
            'apiVersion': info.version,
            'subresource': info.subresource,
        }
        event['objectRef'] = {k: v for k, v in ref.items() if v}
    return event
