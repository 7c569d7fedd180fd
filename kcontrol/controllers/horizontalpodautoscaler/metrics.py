"""Ask the metrics APIs, and turn each metric of a spec into a proposal.

Source: pkg/controller/podautoscaler/metrics/client.go, and the clients in k8s.io/metrics.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from urllib.parse import quote

import orjson

from kclient.api import Client
from kclient.discovery import Discovery
from kclient.errors import ApiError, NotFound, failure, from_status
from kcontrol.controllers.horizontalpodautoscaler.plan import Answer
from kcontrol.controllers.horizontalpodautoscaler.replicas import (
    NoMetric,
    Proposal,
    Sample,
    Tolerances,
    by_average,
    by_share,
    by_total,
    by_utilization,
    group,
    propose,
    requests_of,
)
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta import quantity
from kcore.meta.discovery import parse_versions
from kcore.meta.objects import Obj, name_of
from kcore.meta.selectors import from_label_selector, go_selector
from kcore.meta.times import parse_duration, parse_time

RESOURCE = '/apis/metrics.k8s.io/v1beta1'
CUSTOM_GROUP = 'custom.metrics.k8s.io'
CUSTOM_VERSIONS = ('v1beta2', 'v1beta1')
"""The versions that we can read. They agree in all fields that we use."""
EXTERNAL = '/apis/external.metrics.k8s.io/v1beta1'
_CUSTOM_TROUBLE = 'unable to fetch metrics from custom'
_FIELDS = {
    'Resource': 'resource',
    'ContainerResource': 'containerResource',
    'Pods': 'pods',
    'Object': 'object',
    'External': 'external',
}


@dataclass(frozen=True, slots=True)
class Target:
    """An autoscaler's target, as its scale subresource describes it, with its pods."""

    namespace: str
    replicas: int
    observed: int
    selector: str
    pods: Sequence[Obj]
    gates: Gates = DEFAULT


async def answer(client: Client, metric: Obj, target: Target, tolerances: Tolerances, found: Discovery) -> Answer:
    """Read one metric and compute its proposal.

    An unavailable metric gives an answer with an error, not an exception.
    """
    kind = str(metric.get('type'))
    source = metric.get(_FIELDS.get(kind, ''))
    if source is None:
        return Answer('', None, None, f'unknown metric source type "{kind}"', 'InvalidMetricSourceType')
    name = _name(kind, source)
    try:
        now = client.env.clock.wall()
        proposal = await _propose(client, kind, source, (target, tolerances, now), found)
    except (ApiError, NoMetric) as e:
        error = f'{_trouble(kind, source, target.namespace)}{e}'
        return Answer(name, None, None, error, f'FailedGet{kind}Metric', _context(kind, source))
    return Answer(name, proposal, _current(kind, source, proposal, target.gates))


def _metric(source: Obj) -> str:
    return str(source.get('name') or (source.get('metric') or {}).get('name') or '')


def _name(kind: str, source: Obj) -> str:
    """How a metric is called in messages."""
    if kind in ('Resource', 'ContainerResource'):
        percent = (source.get('target') or {}).get('averageUtilization') is not None
        inner = ' container' if kind == 'ContainerResource' else ''
        return f'{_metric(source)}{inner} resource{" utilization (percentage of request)" if percent else ""}'
    if kind == 'Pods':
        return f'pods metric {_metric(source)}'
    if kind == 'Object' and (source.get('target') or {}).get('averageValue') is None:
        return f'{source["describedObject"]["kind"]} metric {_metric(source)}'
    return f'external metric {_metric(source)}({go_selector(source["metric"].get("selector"))})'


def _trouble(kind: str, source: Obj, namespace: str) -> str:
    """The prefix of a metric's error message, which says what was tried."""
    if kind in ('Resource', 'ContainerResource'):
        percent = (source.get('target') or {}).get('averageUtilization') is not None
        return f'failed to get {_metric(source)} {"utilization" if percent else "usage"}: '
    if kind == 'Pods':
        return f'unable to get metric {_metric(source)}: '
    if kind == 'Object':
        ref = source['describedObject']
        return f'unable to get metric {_metric(source)}: {ref["kind"]} on {namespace} {ref["name"]}/'
    selector = go_selector(source['metric'].get('selector'))
    return f'unable to get external metric {namespace}/{_metric(source)}/{selector}: '


def _context(kind: str, source: Obj) -> str:
    """The prefix of a metric's error in the message about the failure of the whole pass."""
    name = _metric(source)
    if kind == 'Resource':
        return f'failed to get {name} resource metric value: '
    if kind == 'ContainerResource':
        return f'failed to get {name} container metric value: '
    if kind in ('Object', 'Pods'):
        return f'failed to get {kind.lower()} metric value: '
    each = (source.get('target') or {}).get('averageValue') is not None
    inner = f'{name} external metric' if each else f'external metric {name}'
    return f'failed to get {name} external metric value: failed to get {inner}: '


async def _propose(
    client: Client, kind: str, source: Obj, about: tuple[Target, Tolerances, datetime], found: Discovery
) -> Proposal:
    target, tolerances, now = about
    if kind in ('Resource', 'ContainerResource'):
        container = str(source.get('container') or '')
        samples = await resource_samples(client, target, str(source['name']), container)
        return _resource(target, source, samples, container, (tolerances, now))
    goal = source.get('target') or {}
    if kind == 'Pods':
        samples = await _pod_samples(client, target, source['metric'])
        wanted = quantity.milli(goal['averageValue'])
        groups = group(target.pods, samples, cpu=False, now=now)
        assumed = {name_of(p): wanted for p in target.pods}
        return propose(target.replicas, groups, samples, by_average(wanted), assumed=assumed, tolerances=tolerances)
    usage = await (
        _object_usage(client, target, source, found) if kind == 'Object' else _external_usage(client, target, source)
    )
    if goal.get('averageValue') is not None:
        wanted = quantity.milli(goal['averageValue'])
        return by_share(target.replicas, target.observed, usage, wanted, tolerances)
    return by_total(target.replicas, target.pods, usage, quantity.milli(goal['value']), tolerances)


def _resource(
    target: Target, source: Obj, samples: Mapping[str, Sample], container: str, rest: tuple[Tolerances, datetime]
) -> Proposal:
    tolerances, now = rest
    resource = str(source['name'])
    goal = source.get('target') or {}
    groups = group(target.pods, samples, cpu=resource == 'cpu', now=now)
    if goal.get('averageUtilization') is None:
        wanted = quantity.milli(goal['averageValue'])
        assumed = {name_of(p): wanted for p in target.pods}
        return propose(target.replicas, groups, samples, by_average(wanted), assumed=assumed, tolerances=tolerances)
    percent = int(goal['averageUtilization'])
    requests = {name_of(p): requests_of(p, resource, container, target.gates) for p in target.pods}
    # On the way down a pod without a metric is taken to use all that it asked for, or the target when that is more.
    assumed = {name: amount * max(100, percent) // 100 for name, amount in requests.items()}
    return propose(
        target.replicas, groups, samples, by_utilization(requests, percent), assumed=assumed, tolerances=tolerances
    )


async def resource_samples(client: Client, target: Target, resource: str, container: str) -> dict[str, Sample]:
    """Fetch each pod's usage of a resource, by pod name. Raises ApiError, NoMetric."""
    path = f'{RESOURCE}/namespaces/{target.namespace}/pods'
    samples: dict[str, Sample] = {}
    what = f'unable to get metrics for resource {resource}: '
    items = await _items(client, path, f'{what}unable to fetch metrics from resource', target.selector)
    if not items:
        raise NoMetric(f'{what}no metrics returned from resource metrics API')
    for item in items:
        usages = [
            (c.get('usage') or {}).get(resource)
            for c in item.get('containers') or ()
            if not container or c.get('name') == container
        ]
        known = [quantity.milli(u) for u in usages if u is not None]
        if known and len(known) == len(usages):
            samples[name_of(item)] = _sample(item, sum(known))
    return samples


def _sample(item: Obj, value: int) -> Sample:
    window = parse_duration(item.get('window') or '0s')
    return Sample(value, parse_time(item['timestamp']), window.total_seconds())


async def _pod_samples(client: Client, target: Target, metric: Obj) -> dict[str, Sample]:
    items = await _custom_items(client, target, f'pods/*/{quote(str(metric["name"]))}', target.selector, metric)
    if not items:
        raise NoMetric('no metrics returned from custom metrics API')
    now = client.env.clock.wall()  # only the time of CPU samples matters, and an adapter need not send one
    return {str(item['describedObject']['name']): Sample(quantity.milli(item['value']), now, 0) for item in items}


async def _object_usage(client: Client, target: Target, source: Obj, found: Discovery) -> int:
    metric = source['metric']
    path = f'{_object_path(source["describedObject"], found)}/{quote(str(metric["name"]))}'
    items = await _custom_items(client, target, path, '', metric)
    if len(items) != 1:
        count = f'returned {len(items)} results when we asked for exactly one'
        raise NoMetric(f'{_CUSTOM_TROUBLE} metrics API: the custom metrics API server {count}')
    return quantity.milli(items[0]['value'])


def _object_path(ref: Obj, found: Discovery) -> str:
    """The path of an object's metrics below the autoscaler's namespace, which no reference can leave.

    So a Namespace stands for the autoscaler's own, whatever its name. Raises NoMetric.
    """
    api_version = str(ref.get('apiVersion') or 'v1')
    kind = str(ref['kind'])
    group_name = api_version.rpartition('/')[0]
    if (group_name, kind) == ('', 'Namespace'):
        return 'metrics'
    resource = found.find(api_version, kind)
    if resource is None:
        qualified = f'{kind}.{group_name}'.removesuffix('.')
        why = f'no matches for kind "{kind}" in group "{group_name}"'
        raise NoMetric(f'{_CUSTOM_TROUBLE} metrics API: unable to map kind {qualified} to resource: {why}')
    return f'{resource.qualified}/{quote(str(ref["name"]))}'


async def _custom_items(client: Client, target: Target, below: str, selector: str, metric: Obj) -> list[Obj]:
    """Fetch the custom metrics at a path below the target's namespace. Raises ApiError, NoMetric."""
    path = f'/apis/{CUSTOM_GROUP}/{await _custom_version(client)}/namespaces/{target.namespace}/{below}'
    return await _items(client, path, _CUSTOM_TROUBLE, selector, metric)


async def _custom_version(client: Client) -> str:
    """The most preferred version of the custom metrics API that we can read. Raises ApiError, NoMetric."""
    try:
        served = await _get(client, f'/apis/{CUSTOM_GROUP}', '')
    except NotFound:
        raise NoMetric(f'{_CUSTOM_TROUBLE} metrics API: no custom metrics API ({CUSTOM_GROUP}) registered') from None
    for version in parse_versions({'groups': [served]}):
        if version.name in CUSTOM_VERSIONS:
            return version.name
    raise NoMetric(f'{_CUSTOM_TROUBLE} metrics API: no known available metric versions found')


async def _external_usage(client: Client, target: Target, source: Obj) -> int:
    metric = source['metric']
    selector = str(from_label_selector(metric['selector'])) if metric.get('selector') else ''
    # The metric stands in the place of a resource, whose name client-go sends in lower case.
    path = f'{EXTERNAL}/namespaces/{target.namespace}/{quote(str(metric["name"]).lower())}'
    items = await _items(client, path, 'unable to fetch metrics from external', selector)
    if not items:
        raise NoMetric('no metrics returned from external metrics API')
    return sum(quantity.milli(i['value']) for i in items)


async def _items(client: Client, path: str, trouble: str, selector: str, metric: Obj | None = None) -> list[Obj]:
    """Fetch the items of a list from a metrics API.

    `trouble` is the start of the error message, up to the API's name. Raises NoMetric.
    """
    try:
        return (await _get(client, path, selector, metric)).get('items') or []
    except ApiError as e:
        raise NoMetric(f'{trouble} metrics API: {e}') from e


async def _get(client: Client, path: str, selector: str, metric: Obj | None = None) -> Obj:
    params = {'labelSelector': selector} if selector else {}
    if metric is not None and metric.get('selector'):
        params['metricLabelSelector'] = str(from_label_selector(metric['selector']))
    response = await client.request('GET', path, params=params)
    raw = await response.read()
    if response.status >= 400:
        reason = 'NotFound' if response.status == 404 else ''
        raise from_status(failure(response.status, reason, _refusal(response.status, path, raw)))
    body: Obj = orjson.loads(raw)
    return body


def _refusal(code: int, path: str, raw: bytes) -> str:
    """The message of a failed metrics request: the server's own, or else the one that client-go would give."""
    try:
        return str(orjson.loads(raw)['message'])
    except orjson.JSONDecodeError, KeyError, TypeError:
        parts = path.split('/')
        group = parts[2]
        resource = parts[6] if len(parts) > 6 else parts[-1]
        text = raw[:200].decode('utf-8', 'replace').strip()
        said = {
            404: 'the server could not find the requested resource',
            503: 'the server is currently unable to handle the request',
        }.get(code, f'an error on the server ("{text}") has prevented the request from succeeding')
        return f'{said} (get {resource}.{group})'


def _current(kind: str, source: Obj, proposal: Proposal, gates: Gates) -> Obj:
    is_total = kind in ('Object', 'External') and (source.get('target') or {}).get('averageValue') is None
    binary = source.get('name') == 'memory' and gates.is_enabled(ungated.AUTOSCALER_BINARY_UNITS)
    text = quantity.format(Decimal(proposal.average).scaleb(-3), 'BinarySI' if binary else 'DecimalSI')
    amount: Obj = {'value' if is_total else 'averageValue': text}
    if proposal.utilization is not None:
        amount['averageUtilization'] = proposal.utilization
    shown = {k: source[k] for k in ('name', 'container', 'metric', 'describedObject') if k in source}
    return {'type': kind, _FIELDS[kind]: {**shown, 'current': amount}}
