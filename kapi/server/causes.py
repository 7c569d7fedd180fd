"""The stage that attributes a write to its user and cause. It also records refused writes in the history."""

import orjson

from kapi.audit.audit import may_hold_secrets
from kapi.errors import AlreadyExists, ApiError, Conflict, NotFound, to_status
from kapi.history.notes import CURRENT_REQUEST_NOTE, OWN_WRITE
from kapi.history.records import UNRECORDED, RecordType, RequestNote
from kapi.server.context import Context
from kcore.contracts.causes import CAUSE_HEADER, CHARS_MAX, Cause

ANNOTATION = 'kubeling.dev/cause'
NAME_CHARS_MAX = 256
USER_CHARS_MAX = 1_024
MESSAGE_CHARS_MAX = 1_024
CAUSES_MAX = 10
_WRITES = frozenset({'create', 'update', 'patch', 'delete', 'deletecollection'})


def attribute_write(ctx: Context) -> None:
    """Note the user and cause of a write for the history.

    This stage runs after authorization. Source of the header `Kubectl-Command`: KEP-859.
    """
    info = ctx.info
    if info.verb not in _WRITES:
        return
    headers = ctx.raw.headers
    cause = headers.get(CAUSE_HEADER, '')
    if len(cause) > CHARS_MAX:
        ctx.warnings.append(
            f'the {CAUSE_HEADER} header is ignored: it has {len(cause)} characters, the limit is {CHARS_MAX}'
        )
        cause = ''
    elif cause:
        ctx.annotations[ANNOTATION] = cause
    else:
        command = headers.get('Kubectl-Command')
        if command:
            cause = Cause(command[:NAME_CHARS_MAX]).header()
    verdicts = ''
    if info.subresource == 'status' and info.plural == 'pods' and '"verdicts"' in cause:
        parsed = Cause.parse(cause)
        verdicts = parsed.verdicts
        cause = parsed._replace(verdicts='').header()
    agent = headers.get('User-Agent', '')[:NAME_CHARS_MAX]
    # Thousands of notes may wait for the history, and a client chooses these texts with its headers.
    user = ctx.user.name[:USER_CHARS_MAX]
    audit_id = ctx.audit_id[:NAME_CHARS_MAX]
    CURRENT_REQUEST_NOTE.set(RequestNote(user, ctx.impersonator, agent, info.verb, info.subresource, audit_id, cause))
    ctx.verdicts = verdicts


def clear_attribution(ctx: Context) -> None:
    """Clear the write's attribution, because the connection's next request runs in the same task."""
    if ctx.info.verb in _WRITES:
        CURRENT_REQUEST_NOTE.set(OWN_WRITE)


def record_scheduler_verdicts(ctx: Context) -> None:
    if ctx.verdicts:
        _remark(ctx, 'verdicts', ctx.verdicts.encode())


def record_refusal(ctx: Context, error: ApiError) -> None:
    """Record the refusal of an authorized write in the history, unless it is one of the races that clients retry."""
    if ctx.kind is None or ctx.info.verb not in _WRITES or ctx.info.long_running:
        return
    causes = (error.details or {}).get('causes')
    if isinstance(error, NotFound | AlreadyExists) or (isinstance(error, Conflict) and not causes):
        return
    status = to_status(error)
    kept = [
        {name: str(cause.get(name, ''))[:NAME_CHARS_MAX] for name in ('reason', 'message', 'field')}
        for cause in (causes[:CAUSES_MAX] if isinstance(causes, list) else ())
        if isinstance(cause, dict)
    ]
    message = status['message'][:MESSAGE_CHARS_MAX]
    if may_hold_secrets(ctx.info):
        message = f'status {status["code"]} (the text is not kept, because it may quote the Secret)'
        kept = []
    _remark(ctx, 'refused', orjson.dumps({'code': status['code'], 'message': message, 'causes': kept}))


def _remark(ctx: Context, kind: RecordType, value: bytes) -> None:
    name = ctx.info.name or ctx.new_name
    if ctx.kind is None or not name or '/' in name or 'dryRun' in ctx.info.query:
        return
    key = ctx.server.registry.key(ctx.kind, ctx.info.namespace[:NAME_CHARS_MAX], name[:NAME_CHARS_MAX])
    if key.isprintable() and not key.startswith(UNRECORDED):
        ctx.server.history.remark(key, kind, value)
