"""Counts requests in the metrics, and logs slow ones.

Only served resources become labels, so a client cannot create series at will.
Source: apiserver pkg/endpoints/metrics/metrics.go, compared with the output of kube-apiserver 1.33.4.
"""

from functools import partial

import structlog

from kapi.server.context import Context
from kapi.server.handlers.patch import APPLY, media_of
from kapi.server.metrics import Labels
from kapi.server.routes import subresource_of

log = structlog.get_logger('kapi.request')

COMPONENT = 'apiserver'
SLOW_REQUEST_S = 1.0
"""Slower requests are logged at info level."""
_VERBS = {
    'get': 'GET',
    'list': 'LIST',
    'watch': 'WATCH',
    'create': 'POST',
    'update': 'PUT',
    'patch': 'PATCH',
    'delete': 'DELETE',
    'deletecollection': 'DELETE',
}


def count_long_running(ctx: Context) -> None:
    """A stage of the pipeline: count a watch or stream while it is open."""
    if ctx.info.long_running:
        add = partial(ctx.server.metrics.add_longrunning, _labels(ctx))
        add(1)
        ctx.on_exit.append(partial(add, -1))


def record_metrics(ctx: Context, code: int, seconds: float, *, terminated: bool) -> None:
    """Record a finished request. `terminated` means that flow control or the deadline ended it."""
    info = ctx.info
    metrics = ctx.server.metrics
    if terminated:
        metrics.terminations[*_labels(ctx), str(code)] += 1
    if terminated or ctx.kind is not None:
        dry_run = 'All' if 'dryRun' in info.query else ''
        queued_s = ctx.seat.queued_s if ctx.seat is not None else 0.0
        metrics.observe(_labels(ctx), code, dry_run=dry_run, seconds=seconds, queued_s=queued_s)
    if seconds > SLOW_REQUEST_S and not (info.long_running or ctx.is_long_poll):
        log.info(
            'request was slow',
            path=info.path,
            verb=info.verb,
            code=code,
            took_ms=round(seconds * 1000),
            user=ctx.user.name,
            request=ctx.audit_id,
        )


def _labels(ctx: Context) -> Labels:
    info = ctx.info
    verb = _VERBS.get(info.verb, 'other')
    kind = ctx.kind or ctx.server.catalog.find(info.group, info.version, info.plural)
    if kind is None or (info.subresource and subresource_of(kind, info.subresource) is None):
        return verb, '', '', '', '', '', COMPONENT
    if info.subresource and info.long_running:
        verb = 'CONNECT'
    elif verb == 'PATCH' and media_of(ctx) == APPLY:
        verb = 'APPLY'
    if info.name or verb == 'POST':
        scope = 'resource'
    elif info.namespace:
        scope = 'namespace'
    else:
        scope = 'cluster'
    return verb, info.group, info.version, info.plural, info.subresource, scope, COMPONENT
