"""The audit stage: the events for the arrival of a request and for its response.

It also records bad credentials, refusals and clients that disconnect.
Source: apiserver pkg/audit/request.go, pkg/endpoints/filters/{audit,authn_audit}.go.
"""

from collections.abc import Iterator
from dataclasses import replace
from http import HTTPStatus
from typing import Any, Literal

import orjson
from aiohttp import web

from kapi.audit.audit import PATCH_ANNOTATION, may_hold_secrets
from kapi.authn.user import User
from kapi.errors import ApiError
from kapi.registry.alias import stored_kind, to_served, to_stored
from kapi.registry.kind import Kind
from kapi.server.bodies import parse_yaml
from kapi.server.context import Context, Reply
from kapi.server.negotiation import JSON, PROTOBUF, YAML
from kcore.ip import parse_ip, unmapped
from kcore.meta.objects import Obj
from kcore.meta.times import format_micro

BODY_BYTES_MAX = 100 * 1024
"""A larger body is left out and the event annotated as truncated (upstream's figure for an event)."""
TRUNCATED = {'audit.k8s.io/truncated': 'true'}
USER_AGENT_MAX = 1024
_DELETE_OPTIONS = {'kind': 'DeleteOptions', 'apiVersion': 'meta.k8s.io/__internal'}
"""The type with which upstream logs the body of a delete."""
_APPLY = 'application/apply-patch+yaml'


UNIDENTIFIED = User('')
"""The user of a request with invalid credentials. No audit rule for users or groups matches it."""
Stage = Literal['RequestReceived', 'ResponseStarted', 'ResponseComplete', 'Panic']


def audit(ctx: Context) -> None:
    """Choose the audit level, and log the request's arrival. This stage runs after authentication."""
    if _begin(ctx, ctx.user):
        _write(ctx, 'RequestReceived')


def unauthenticated(ctx: Context) -> None:
    """Audit a request with invalid credentials. As upstream, it is logged only at the stage ResponseStarted."""
    if _begin(ctx, UNIDENTIFIED):
        ctx.audit = replace(ctx.audit, omitted=ctx.audit.omitted | {'ResponseComplete'})


def decoded(ctx: Context, kind: Kind, obj: Obj) -> None:
    """Note the object of a create or an update. It completes `objectRef`, and is logged with its defaults."""
    if ctx.audit_event is None:
        return
    for field in ('namespace', 'name', 'uid', 'resourceVersion'):
        if obj['metadata'].get(field):
            ctx.audit_event['objectRef'].setdefault(field, obj['metadata'][field])
    if ctx.audit.request_body:
        copy = to_stored(kind, orjson.loads(orjson.dumps(obj)))
        strategy = stored_kind(kind).strategy
        strategy.default(copy)
        strategy.default_status(copy)
        _keep_body(ctx, 'requestObject', orjson.dumps(to_served(kind, copy)), JSON)


def started(ctx: Context, code: int) -> None:
    """Log the stage ResponseStarted of a long-running request, before its headers are sent."""
    if ctx.audit_event is not None and ctx.info.long_running:
        ctx.audit_event['responseStatus'] = {'metadata': {}, 'code': code}
        _write(ctx, 'ResponseStarted')


def client_disconnected(ctx: Context) -> None:
    """Log that the client closed the connection. A response that had begun keeps its code."""
    if ctx.audit_event is not None:
        status = {'metadata': {}, 'code': HTTPStatus.OK, 'status': 'Success', 'message': 'Connection closed early'}
        ctx.audit_event.setdefault('responseStatus', status)
        _write(ctx, 'ResponseComplete')


def response_complete(ctx: Context, reply: Reply | web.StreamResponse, *, crashed: bool = False) -> None:
    event = ctx.audit_event
    if event is None:
        return
    if ctx.kind and ctx.kind.deprecation:
        ctx.annotations['k8s.io/deprecated'] = 'true'
    has_started = 'responseStatus' in event
    event['responseStatus'] = _status(ctx, reply)
    for field, body, media in _bodies(ctx, reply):
        _keep_body(ctx, field, body, media)
    if not has_started and (ctx.info.long_running or not event['user']):
        _write(ctx, 'ResponseStarted')
    _write(ctx, 'Panic' if crashed else 'ResponseComplete')


def _keep_body(ctx: Context, field: str, body: bytes | None, media: str) -> None:
    assert ctx.audit_event is not None
    shown = b'' if body is None or len(body) > BODY_BYTES_MAX else _shown(ctx, body, media)
    if body is None or max(len(body), len(shown)) > BODY_BYTES_MAX:
        ctx.annotations |= TRUNCATED
    elif shown.startswith(b'{') and field == 'requestObject' and ctx.raw.method == 'DELETE':
        ctx.audit_event[field] = orjson.Fragment(orjson.dumps(orjson.loads(shown) | _DELETE_OPTIONS))
    elif shown:
        ctx.audit_event[field] = orjson.Fragment(shown)


def _begin(ctx: Context, user: User) -> bool:
    """Decide the request's audit level and prepare its event. Returns whether the request is audited."""
    audit_log = ctx.server.audit_log
    if audit_log is None:
        return False
    ctx.audit = audit_log.policy.decide(ctx.info, user)
    if ctx.audit.level != 'None':
        ctx.audit_event = _event(ctx, user)
    return ctx.audit_event is not None


def _write(ctx: Context, stage: Stage) -> None:
    audit_log = ctx.server.audit_log
    event = ctx.audit_event
    if audit_log is None or event is None or stage in ctx.audit.omitted:
        return
    if ctx.impersonator:
        event['impersonatedUser'] = ctx.user.info()
    if ctx.constraint:
        event['authenticationMetadata'] = {'impersonationConstraint': ctx.constraint}
    annotations = _annotations(ctx)
    if annotations:
        event['annotations'] = annotations
    audit_log.write(stage, event)


def _annotations(ctx: Context) -> dict[str, str]:
    """The audit annotations. A webhook's patch is included only at levels that keep the request's body."""
    kept = ctx.audit.request_body
    return {k: v for k, v in ctx.annotations.items() if kept or not k.startswith(PATCH_ANNOTATION)}


def _status(ctx: Context, reply: Reply | web.StreamResponse) -> Obj:
    """The response's code, and its other fields if it is a Status. Errors are, as are most responses to a delete."""
    status: Obj = {'metadata': {}, 'code': reply.status}
    info = ctx.info
    may_be_status = reply.status >= HTTPStatus.BAD_REQUEST or info.verb == 'delete'
    if not isinstance(reply, Reply) or not (may_be_status or info.subresource in {'binding', 'eviction'}):
        return status
    shown = _shown(ctx, reply.body, reply.content_type) if isinstance(reply.body, bytes) else b''
    body = orjson.loads(shown) if shown else None
    if not isinstance(body, dict) or body.get('kind') != 'Status':
        return status
    # Once a write is authorized, a parser, a validation or a webhook may quote the Secret in its refusal.
    may_quote_secret = (
        may_hold_secrets(info)
        and ctx.raw.method != 'GET'
        and reply.status >= HTTPStatus.BAD_REQUEST
        and ctx.annotations.get('authorization.k8s.io/decision') == 'allow'
    )
    fields = ('status',) if may_quote_secret else ('status', 'reason', 'message', 'details')
    return status | {field: body[field] for field in fields if field in body}


def _bodies(ctx: Context, reply: Reply | web.StreamResponse) -> Iterator[tuple[str, bytes | None, str]]:
    """The bodies that the audit level keeps, each as (field of the event, body, media type). Streams have none.

    The body is None if it is sent in parts: such a body exceeds the limit, and can be read only once.
    """
    info = ctx.info
    if not info.is_resource and reply.status < HTTPStatus.BAD_REQUEST and not info.path.startswith('/api'):
        return  # only discovery and errors are API objects, and the other paths may serve logs or stored values
    if ctx.audit_body and info.is_resource and info.verb not in {'create', 'update'}:  # `decoded` has those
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
    except ApiError, ValueError, TypeError:  # also what is nested deeper than JSON is written
        return b''


def _drop_managed_fields(value: Any) -> None:
    """Remove managedFields from an object, or from every item of a list."""
    items = value.get('items') if isinstance(value, dict) else None
    for obj in (value, *(items if isinstance(items, list) else ())):
        meta = obj.get('metadata') if isinstance(obj, dict) else None
        if isinstance(meta, dict):
            meta.pop('managedFields', None)


def _event(ctx: Context, user: User) -> Obj:
    info = ctx.info
    event: Obj = {
        'level': ctx.audit.level,
        'auditID': ctx.audit_id,
        'requestURI': ctx.raw.raw_path,
        'verb': info.verb,
        'user': user.info(),
        'sourceIPs': _source_addresses(ctx),
        'requestReceivedTimestamp': format_micro(ctx.server.env.clock.wall()),
    }
    agent = ctx.user_agent
    if agent:
        event['userAgent'] = agent if len(agent) <= USER_AGENT_MAX else f'{agent[:USER_AGENT_MAX]}...TRUNCATED'
    if info.is_resource:
        ref = {
            'resource': info.plural,
            'namespace': info.namespace,
            'name': info.name or info.selected_name,
            'apiGroup': info.group,
            'apiVersion': info.version,
            'subresource': info.subresource,
        }
        event['objectRef'] = {k: v for k, v in ref.items() if v}
    return event


def _source_addresses(ctx: Context) -> list[str]:
    """The addresses that the headers of proxies name, and last that of the connection, which cannot be forged."""
    headers = ctx.raw.headers
    found = _addresses(headers.get('X-Forwarded-For', '').split(','))
    found += [real for real in _addresses([headers.get('X-Real-Ip', '')]) if real not in found]
    remote = ctx.raw.remote or ''
    return found if found[-1:] == [remote] else [*found, remote]


def _addresses(texts: list[str]) -> list[str]:
    return [str(unmapped(address)) for text in texts if text and (address := parse_ip(text.strip()))]
