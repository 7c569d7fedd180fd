"""`pods/eviction`: delete a pod unless a PodDisruptionBudget would be broken.

The budget is counted down in the same optimistic update that records the pod as disrupted, so concurrent evictions
cannot both take the last permission. Source: pkg/registry/core/pod/storage/eviction.go.

Irreversible: a pod is evicted after a linearizable read. The deletion is conditional on its uid, and on its version if
it is unhealthy.
"""

from dataclasses import replace

import orjson

from kapi.errors import BadRequest, Conflict, Forbidden, InternalError, TooManyRequests
from kapi.kinds.policy import poddisruptionbudget
from kapi.registry.deletion import check_preconditions
from kapi.registry.kind import Kind
from kapi.registry.metadata import drop_system_fields
from kapi.registry.options import DeleteOptions, WriteOptions, delete_options, write_options
from kapi.registry.own import OWN_FIELD_MANAGER
from kapi.registry.write import STATUS_RULES, WriteContext
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.handlers.admit import mutate_new
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import (
    Obj,
    deleting,
    get_condition,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    name_of,
    namespace_of,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.selectors import from_label_selector
from kcore.meta.times import format_time

EVICTIONS = Kind(Resource('policy', 'v1', 'evictions', 'Eviction'))
RETRY_AFTER_S = 10
"""The Retry-After of a refused eviction: the time in which a budget that was just changed will have been counted."""
ATTEMPTS = 5
"""How often an eviction is retried because the pod changed."""


_REFUSES = 'does not allow evicting pods currently'
DISRUPTED_PODS_MAX = 2_000
"""The most evicted pods that a budget's controller may have left to count. Further evictions are refused."""


async def evict(ctx: Context, kind: Kind) -> Reply:
    """Evict a pod.

    Raises TooManyRequests when the budget forbids it, InternalError when several budgets cover the pod.
    """
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    eviction = await read_object(ctx, kind, options, what=EVICTIONS, alike='policy/v1beta1')
    name = ctx.info.name
    namespace = ctx.info.namespace
    drop_system_fields(eviction['metadata'])
    attributes = await mutate_new(ctx, kind, EVICTIONS, eviction, options)
    if eviction['metadata'].get('name') != name:
        raise BadRequest('name in URL does not match name in Eviction object')
    await ctx.server.admission.validate(attributes)
    wanted = delete_options({}, eviction.get('deleteOptions'))
    wanted = replace(wanted, dry_run=wanted.dry_run or options.dry_run)
    for _ in range(ATTEMPTS):
        pod = (await ctx.server.registry.get(kind, namespace, name)).obj
        budget = None if _is_over(pod) else _budget_of(ctx, pod)
        free = budget is None or _unguarded(budget, pod)
        # The decision is about this pod. If it rests on the pod's state, it is about this version of the pod.
        pinned = replace(wanted, uid=wanted.uid or uid_of(pod))
        if budget is not None and free:
            pinned = replace(pinned, resource_version=wanted.resource_version or _version(pod))
        if budget is not None and not free:
            await _take_permission(
                ctx, budget, pod, WriteOptions(dry_run=wanted.dry_run, field_manager=OWN_FIELD_MANAGER)
            )
        try:
            await _delete(ctx, kind, pinned)
        except Conflict:
            if wanted.resource_version or pinned == wanted:
                raise
            continue  # the pod changed since it was checked, and may be one to protect now
        done = {'kind': 'Status', 'apiVersion': 'v1', 'metadata': {}, 'status': 'Success', 'code': 201}
        return Reply(orjson.dumps(done), 201)
    raise _violation('The pod keeps changing.', retry_after_s=RETRY_AFTER_S)


def _is_over(pod: Obj) -> bool:
    """Whether evicting the pod disrupts nothing more, so that no budget applies."""
    return is_pod_finished(pod) or deleting(pod)


def _unguarded(budget: Obj, pod: Obj) -> bool:
    """Whether the pod may be evicted without using the budget: it is not ready, and the budget does not need it."""
    if status_of(pod).get('phase') == 'Pending':
        return True
    if is_pod_ready(pod):
        return False
    if spec_of(budget).get('unhealthyPodEvictionPolicy') == 'AlwaysAllow':
        return True
    status = status_of(budget)
    wanted = status.get('desiredHealthy') or 0
    return 0 < wanted <= (status.get('currentHealthy') or 0)


async def _delete(ctx: Context, kind: Kind, options: DeleteOptions) -> None:
    """Delete the evicted pod. Raises Conflict if its uid or version is not the one that `options` require."""
    if not options.dry_run:
        marked = await _mark(ctx, kind, options)
        options = replace(options, resource_version=marked if options.resource_version else None)
    write = WriteContext(ctx.user, WriteOptions(dry_run=options.dry_run), ctx.warnings, ctx.annotations, admitted=True)
    await ctx.server.registry.delete(kind, ctx.info.namespace, ctx.info.name, options, write)


async def _mark(ctx: Context, kind: Kind, options: DeleteOptions) -> str:
    """Add the DisruptionTarget condition, which Jobs' failure policies look for. Returns the pod's new version."""
    now = format_time(ctx.server.env.clock.wall())
    condition = {
        'type': 'DisruptionTarget',
        'status': 'True',
        'lastTransitionTime': now,
        'reason': 'EvictionByEvictionAPI',
        'message': 'Eviction API: evicting',
    }

    async def transform(pod: Obj) -> Obj:
        check_preconditions(kind, pod, options)
        status = pod.setdefault('status', {})
        others = [c for c in status.get('conditions') or () if c['type'] != condition['type']]
        status['conditions'] = [*others, condition]
        return pod

    write = WriteContext(
        ctx.user, WriteOptions(), ctx.warnings, subresource='status', rules=STATUS_RULES, recorded=True, admitted=True
    )
    return _version((await ctx.server.registry.update(kind, ctx.info.namespace, ctx.info.name, transform, write)).obj)


def _version(pod: Obj) -> str:
    return str(pod['metadata']['resourceVersion'])


def _budget_of(ctx: Context, pod: Obj) -> Obj | None:
    """The PodDisruptionBudget that covers the pod, if any. Raises InternalError when several do."""
    prefix = '/registry/policy/poddisruptionbudgets/'
    entries = ctx.server.cache.resource(prefix).select(f'{prefix}{namespace_of(pod)}/')
    labels = labels_of(pod)
    found = [e.obj for e in entries if from_label_selector(spec_of(e.obj).get('selector')).matches(labels)]
    if len(found) > 1:
        raise InternalError(
            'This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.'
        )
    return found[0] if found else None


async def _take_permission(ctx: Context, budget: Obj, pod: Obj, options: WriteOptions) -> None:
    """Use up one of the budget's allowed disruptions. Raises TooManyRequests if none is left."""
    name = name_of(budget)
    namespace = namespace_of(budget)
    pod_name = name_of(pod)
    now = format_time(ctx.server.env.clock.wall())

    async def transform(budget: Obj) -> Obj:
        status = budget.setdefault('status', {})
        allowed = status.get('disruptionsAllowed') or 0
        if (status.get('observedGeneration') or 0) < (budget['metadata'].get('generation') or 0):
            why = f'The disruption budget {name} is still being processed by the server.'
            raise _violation(why, retry_after_s=RETRY_AFTER_S)
        if allowed <= 0:
            why = f'The disruption budget {name} {_shortage(budget, ctx.server.gates)}'
            raise _violation(why, retry_after_s=0)  # a header would make clients retry in silence
        disrupted = status.setdefault('disruptedPods', {})
        if len(disrupted) > DISRUPTED_PODS_MAX:
            why = 'DisruptedPods map too big - too many evictions not confirmed by PDB controller'
            cause = (
                f'The disruption budget {name} {_REFUSES}: too many pending evictions not confirmed by PDB controller'
            )
            details = (
                {'causes': _causes(cause)} if ctx.server.gates.is_enabled(ungated.EVICTION_ALWAYS_HAS_CAUSE) else {}
            )
            raise Forbidden.on(poddisruptionbudget.KIND.resource, name, why, **details)
        status['disruptionsAllowed'] = allowed - 1
        disrupted[pod_name] = now
        return budget

    write = WriteContext(ctx.user, options, ctx.warnings, subresource='status', rules=STATUS_RULES, admitted=True)
    await ctx.server.registry.update(poddisruptionbudget.KIND, namespace, name, transform, write)


def _shortage(budget: Obj, gates: Gates) -> str:
    """Why a budget allows no disruption."""
    wanted, healthy = (status_of(budget).get(key, 0) for key in ('desiredHealthy', 'currentHealthy'))
    counts = f'needs {wanted} healthy pods and has {healthy} currently'
    if not gates.is_enabled(ungated.EVICTION_NAMES_CONDITION):
        return counts
    condition = get_condition(budget, 'DisruptionAllowed') or {}
    reason = condition.get('reason')
    message = condition.get('status') == 'False' and condition.get('message')
    if message and reason == 'SyncFailed':
        return f'{_REFUSES} because it failed sync: {message}'
    if healthy <= wanted:
        return counts
    return f'{_REFUSES} ({reason}): {message}' if message else _REFUSES


def _causes(why: str) -> list[Obj]:
    return [{'reason': 'DisruptionBudget', 'message': why}]


def _violation(why: str, *, retry_after_s: int) -> TooManyRequests:
    return TooManyRequests(
        "Cannot evict pod as it would violate the pod's disruption budget.",
        retry_after_s=retry_after_s,
        causes=_causes(why),
    )
