"""`metrics.k8s.io`: get and list of NodeMetrics and PodMetrics, chosen by the selectors of the nodes and pods."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace

import orjson

from kapi.errors import BadRequest, NotFound
from kapi.registry.kind import Kind
from kapi.registry.listing import list_objects
from kapi.registry.options import list_options, query_flag
from kapi.registry.selection import compile_selection
from kapi.server.context import Context, Reply
from kapi.server.gap_cases import record_metrics_read
from kapi.server.lists import objects_reply
from kapi.server.respond import obj_reply
from kapi.storage.scans import map_entries
from kapi.usage import simulated
from kapi.usage.objects import node_metrics, pod_metrics
from kapi.usage.trends import UsageSubject
from kapi.waits import waiting_for
from kcore.contracts.simulation import SCRIPT_PREFIX, is_simulated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, condition_is, name_of, spec_of

NODES = '/registry/nodes/'
PODS = '/registry/pods/'
_HISTORY_FIELDS = ('metadata.namespace', 'metadata.name', 'spec.nodeName')
"""The fields by which the usage history can be selected, in the order of the fields of `UsageSubject`."""


async def get(ctx: Context, kind: Kind) -> Reply:
    """Get the metrics of one node or pod. Raises NotFound if it does not exist or has no metrics yet."""
    record_metrics_read(ctx, kind)
    measured = _measured(ctx, kind)
    namespace = ctx.info.namespace
    name = ctx.info.name
    obj = (await ctx.server.registry.get(measured, namespace, name, any_version=True)).obj
    found = await _metrics(ctx, kind, [obj])
    if not found:
        r = kind.resource
        shown = Resource(r.group, r.version, r.kind.lower(), r.kind)
        raise NotFound.of(shown, f'{namespace}/{name}' if namespace else name)
    return obj_reply(ctx, kind, found[0])


async def list_(ctx: Context, kind: Kind) -> Reply:
    if query_flag(ctx.info.query, 'history'):
        return _history(ctx, kind)
    record_metrics_read(ctx, kind)
    options = replace(list_options(ctx.info.query), resource_version='0', match='', limit=0, continue_='')
    listed = await list_objects(ctx.server.cache, _measured(ctx, kind), ctx.info.namespace, options)
    found = await _metrics(ctx, kind, await map_entries(lambda entry: entry.obj, listed.entries))
    return await objects_reply(ctx, kind, found)


def _history(ctx: Context, kind: Kind) -> Reply:
    """The summed usage of the selected objects over the last minutes. Raises BadRequest."""
    selection = compile_selection(_measured(ctx, kind), list_options(ctx.info.query))
    unknown = [r.field for r in selection.fields.requirements if r.field not in _HISTORY_FIELDS]
    if unknown:
        raise BadRequest(f'the usage history cannot be selected by {unknown[0]}')

    def wanted(subject: UsageSubject, labels: Mapping[str, str]) -> bool:
        in_scope = bool(subject.namespace) == kind.resource.namespaced and ctx.info.namespace in {'', subject.namespace}
        fields = dict(zip(_HISTORY_FIELDS, subject, strict=False))
        return in_scope and selection.labels.matches(labels) and selection.fields.matches(fields.__getitem__)

    return Reply(orjson.dumps({'samples': ctx.server.trends.total(wanted)}))


VERBS = {'get': get, 'list': list_}


def _measured(ctx: Context, kind: Kind) -> Kind:
    found = ctx.server.catalog.find('', 'v1', kind.resource.plural)
    assert found is not None
    return found


async def _metrics(ctx: Context, kind: Kind, objects: list[Obj]) -> list[Obj]:
    """The metrics of nodes or pods. All versions of the API have the same fields."""
    found = await _METRICS[kind.resource.plural](ctx, objects)
    return [one | {'apiVersion': kind.resource.api_version} for one in found]


async def _node_metrics(ctx: Context, nodes: list[Obj]) -> list[Obj]:
    summaries = await _summaries(ctx, nodes, _scripted_pods(ctx))
    now = ctx.server.env.clock.wall()
    measured = (node_metrics(n, summaries.get(n['metadata']['name']), now) for n in nodes)
    return [m for m in measured if m is not None]


async def _pod_metrics(ctx: Context, pods: list[Obj]) -> list[Obj]:
    summaries = await _summaries(ctx, list(_nodes_of(ctx, pods)), pods)
    return pod_metrics(pods, summaries, ctx.server.env.clock.wall())


async def _summaries(ctx: Context, nodes: list[Obj], pods: Iterable[Obj]) -> Mapping[str, Obj]:
    """The usage summary of each node. On simulated nodes it is computed from the scripts of `pods`."""
    with waiting_for('node agents'):
        real = await ctx.server.figures.of([n for n in nodes if not is_simulated(n)])
    names = [name_of(n) for n in nodes if is_simulated(n) and not condition_is(n, 'Ready', 'Unknown')]
    return {**real, **simulated.summaries(names, pods, ctx.server.env.clock.wall())} if names else real


def _scripted_pods(ctx: Context) -> Iterable[Obj]:
    yield from (
        entry.obj for entry in ctx.server.cache.resource(PODS).select(PODS) if SCRIPT_PREFIX.encode() in entry.value
    )


def _nodes_of(ctx: Context, pods: Iterable[Obj]) -> Iterable[Obj]:
    for name in sorted({spec_of(p).get('nodeName') or '' for p in pods} - {''}):
        entry = ctx.server.cache.peek(f'{NODES}{name}')
        if entry is not None:
            yield entry.obj


_METRICS: Mapping[str, Callable[[Context, list[Obj]], Awaitable[list[Obj]]]] = {
    'nodes': _node_metrics,
    'pods': _pod_metrics,
}
