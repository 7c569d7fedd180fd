"""The annotations that limit sizes, times, retries and rates.

Source: kubernetes/ingress-nginx, internal/ingress/annotations/{proxy,ratelimit}.
"""

from functools import partial

from kcore.meta.objects import key_of, uid_of
from kingress.plan import values
from kingress.plan.nginx import has_nginx_class, may_be_for_nginx
from kingress.plan.reader import AnnotationReader
from kingress.routing.nginx import BODY_BYTES, RESPONSE_FRAME_BYTES, RESPONSE_HEAD_BYTES, NginxCheck, NginxLimits
from kingress.routing.rates import ClientCounts, ClientLimit, Rate
from kingress.routing.table import ENDPOINTS_TRIED_MAX, RuleLimits

NGINX_TRIES = 3
BURST_MULTIPLIER = 5


def rule_limits(reader: AnnotationReader, *, retries: bool) -> RuleLimits:
    """The limits of each request. retries: whether another endpoint may be tried at all."""
    ingress = reader.ingress
    read = reader.read
    is_nginx = has_nginx_class(ingress)
    is_limited = is_nginx or bool(reader.left.get('proxy-body-size', '').strip())
    nginx = (NginxLimits if is_nginx else NginxCheck)(
        reader.plan.record_case,
        f'Ingress {key_of(ingress)}',
        limits_body=not is_limited,
        response_headers_bytes=read('proxy-buffer-size', values.size, RESPONSE_HEAD_BYTES) - RESPONSE_FRAME_BYTES,
        buffers_uploads=reader.left.pop('proxy-request-buffering', '') != 'off',
    )
    seconds = values.count if is_nginx else values.seconds  # ingress-nginx takes no unit
    tries = read('proxy-next-upstream-tries', values.count, NGINX_TRIES if is_nginx else 0) or ENDPOINTS_TRIED_MAX
    retries &= 'error' in reader.left.pop('proxy-next-upstream', 'error')
    return RuleLimits(
        read('proxy-body-size', values.size, BODY_BYTES if is_limited else 0),
        read('proxy-connect-timeout', seconds, 5),
        read('proxy-send-timeout', seconds, 60),
        read('proxy-read-timeout', seconds, 60),
        nginx=nginx if may_be_for_nginx(ingress) else None,
        tries=min(tries, ENDPOINTS_TRIED_MAX) if retries else 1,
    )


def client_limit(reader: AnnotationReader) -> ClientLimit | None:
    """The filter for `limit-rps`, `limit-rpm` and `limit-connections`."""
    multiplier = reader.read('limit-burst-multiplier', values.count, BURST_MULTIPLIER)
    rates = [
        Rate(count / period_s, count * multiplier)
        for name, period_s in (('limit-rps', 1), ('limit-rpm', 60))
        if (count := reader.unless_empty(name, values.count))
    ]
    in_flight_max = reader.unless_empty('limit-connections', values.count) or 0
    if not rates and not in_flight_max:
        return None
    listed = partial(values.sources, allowed=True)
    exempt = [reader.unless_empty(name, listed) for name in ('limit-allowlist', 'limit-whitelist')]
    plan = reader.plan
    counts = plan.client_counts.setdefault(uid_of(reader.ingress), ClientCounts())
    return ClientLimit(counts, plan.clock, rates, in_flight_max, exempt[0] or exempt[1] or listed(''))
