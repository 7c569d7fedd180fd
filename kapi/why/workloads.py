"""Why a workload lacks pods, why its rollout stands still, and why an autoscaler does not scale."""

from collections.abc import Iterator, Sequence

from kapi.history.changes import Ref
from kapi.kinds.autoscaling import horizontalpodautoscaler
from kapi.kinds.batch import job as job_kind
from kapi.why import generic, pods, policies
from kapi.why.findings import Finding, Findings, ago, events_of, listed, pairs, selected_pods
from kapi.why.inquiry import Inquiry
from kapi.why.refusals import refusal
from kcore.counts import counted
from kcore.meta.gvk import DEPLOYMENTS, PODS, REPLICASETS, Resource
from kcore.meta.objects import (
    Obj,
    condition_is,
    controller_of,
    deleting,
    get_condition,
    get_path,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    meta,
    name_of,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.selectors import from_label_selector, from_labels

AUTOSCALERS = horizontalpodautoscaler.KIND.resource
JOBS = job_kind.KIND.resource


async def _owned(reader: Inquiry, resource: Resource, owner: Obj) -> list[Obj]:
    found = await reader.objects(resource, meta(owner)['namespace'], containing=uid_of(owner))
    return [obj for obj in found if (controller_of(obj) or {}).get('uid') == uid_of(owner)]


async def workload(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    """The findings for a Deployment, ReplicaSet, ReplicationController, StatefulSet or DaemonSet."""
    spec = spec_of(obj)
    status = status_of(obj)
    wanted = spec.get('replicas') or status.get('desiredNumberScheduled') or 0
    ready = status.get('readyReplicas') or status.get('numberReady') or 0
    owners = await _owned(reader, REPLICASETS, obj) if ref.resource == DEPLOYMENTS else [obj]
    own = [pod for owner in owners for pod in await _owned(reader, PODS, owner)]
    failure = await _failed_create(reader, ref, obj, lacking=max(len(own), ready) < wanted)
    if failure:
        yield failure
    async for finding in pods.unready(reader, [p for p in own if ready < wanted or not is_pod_finished(p)]):
        yield finding
    for finding in _rollout(ref, obj, wanted):
        yield finding
    for finding in _outdated(ref, obj, own):
        yield finding
    message = f'Ready pods: {ready} of {wanted}.'
    yield (
        Finding(ref, 'Replicas', message, severity='waiting' if ready < wanted else 'info')
        if wanted
        else _idle(ref, obj)
    )
    blocked = await policies.dns(reader, own[0]) if own else None
    if blocked:
        yield blocked
    for scaler in await reader.objects(AUTOSCALERS, ref.namespace, containing=ref.name):
        if reader.referred(spec_of(scaler).get('scaleTargetRef'), ref.namespace) == ref:
            async for finding in autoscaler(reader, Ref.of(AUTOSCALERS, scaler), scaler):
                yield finding
    if owners:
        overlap = await _overlap(reader, ref, obj, {uid_of(owner) for owner in owners})
        if overlap:
            yield overlap


def _idle(ref: Ref, obj: Obj) -> Finding:
    """The finding for a workload that wants no pods."""
    if ref.resource.kind != 'DaemonSet':
        return Finding(ref, 'Replicas', f'The {ref.resource.kind} is scaled to 0 replicas.', severity='info')
    selector = get_path(obj, 'spec.template.spec.nodeSelector')
    details = [f'Its nodeSelector requires {pairs(selector)}.' if selector else '']
    advice = ["Compare its nodeSelector, affinity and tolerations with the nodes' labels and taints."]
    return Finding(ref, 'NoNodes', 'The DaemonSet has no pods, because it fits no node.', details, advice, 'waiting')


def _outdated(ref: Ref, obj: Obj, own: Sequence[Obj]) -> Iterator[Finding]:
    """A finding if an ordered StatefulSet waits for a broken old pod, which it does not replace after a correction."""
    current = status_of(obj).get('updateRevision')
    old = [p for p in own if labels_of(p).get('controller-revision-hash') != current and not deleting(p)]
    stuck = [name_of(pod) for pod in old if not is_pod_ready(pod)]
    if current and stuck and spec_of(obj).get('podManagementPolicy') == 'OrderedReady':
        message = f'The rollout waits until pod {stuck[0]} is ready, which still has an earlier template.'
        advice = [f'If the new template corrects it, delete the pod: `kctl delete pod {stuck[0]} -n {ref.namespace}`.']
        yield Finding(ref, 'OutdatedPod', message, (), advice)


async def _failed_create(reader: Inquiry, ref: Ref, obj: Obj, *, lacking: bool) -> Finding | None:
    """The finding for pods that could not be created. Some kinds report this in a condition, the others in an event."""
    failure = get_condition(obj, 'ReplicaFailure')
    if failure is None and lacking:
        attempts = (e for e in await events_of(reader, obj) if e.get('reason') in {'FailedCreate', 'SuccessfulCreate'})
        failure = next(attempts, None)
    if failure is None or failure.get('reason') != 'FailedCreate':
        return None
    return refusal(
        ref, f'The creation of a {"Job" if ref.resource.kind == "CronJob" else "pod"}', failure.get('message', '')
    )


def _rollout(ref: Ref, obj: Obj, wanted: int) -> Iterator[Finding]:
    spec = spec_of(obj)
    status = status_of(obj)
    updated = status.get('updatedReplicas') or status.get('updatedNumberScheduled') or 0
    progress = [f'Pods with the current template: {updated} of {wanted}.']
    if spec.get('paused'):
        message = 'The rollout is paused, so changes of the pod template have no effect.'
        yield Finding(ref, 'Paused', message, progress, [f'Continue with `kctl rollout resume {ref.args}`.'], 'waiting')
    elif (status.get('observedGeneration') or 0) < meta(obj).get('generation', 0):
        advice = ['If this lasts, check that the controller manager runs: `kctl cluster status`.']
        yield Finding(ref, 'NotObserved', 'The controller has not seen the last change yet.', (), advice, 'waiting')
    elif (get_condition(obj, 'Progressing') or {}).get('reason') == 'ProgressDeadlineExceeded':
        message = f'The rollout made no progress for {spec.get("progressDeadlineSeconds")} seconds.'
        advice = [f'Repair the new pods, or go back with `kctl rollout undo {ref.args}`.']
        yield Finding(ref, 'RolloutStalled', message, progress, advice)
    elif updated < wanted:
        strategy = spec.get('strategy') or spec.get('updateStrategy')
        if strategy:
            partition = (strategy.get('rollingUpdate') or {}).get('partition')
            advice = [
                'The strategy is OnDelete: delete the old pods yourself.' if strategy.get('type') == 'OnDelete' else '',
                f'Pods below the partition {partition} are not updated. Lower it to continue.' if partition else '',
            ]
            yield Finding(ref, 'RollingOut', 'The rollout is not complete.', progress, advice, 'waiting')


async def _overlap(reader: Inquiry, ref: Ref, obj: Obj, own_uids: set[str]) -> Finding | None:
    selector = (from_label_selector if ref.resource.group else from_labels)(spec_of(obj).get('selector'))
    owners = filter(None, map(controller_of, await selected_pods(reader, ref.namespace, selector)))
    others = sorted({f'{owner["kind"].lower()}/{owner["name"]}' for owner in owners if owner['uid'] not in own_uids})
    if not others:
        return None
    message = f'The selector also matches pods that belong to {listed(others)}.'
    details = ['Those pods do not count as replicas here, but Services and autoscalers with this selector use them.']
    return Finding(ref, 'SelectorOverlap', message, details, ['Give each workload labels of its own.'], 'info')


async def autoscaler(_: Inquiry, ref: Ref, obj: Obj) -> Findings:
    least = spec_of(obj).get('minReplicas', 1)
    most = spec_of(obj).get('maxReplicas')
    able, active, limited = (get_condition(obj, t) or {} for t in ('AbleToScale', 'ScalingActive', 'ScalingLimited'))
    details = [*_metrics(obj)]
    title = f'Autoscaler {ref.name}'
    if able.get('status') == 'False':
        advice = ['Check spec.scaleTargetRef.']
        yield Finding(ref, 'CannotScale', f'{title} cannot scale its target.', [able.get('message')], advice)
    elif active.get('reason') == 'ScalingDisabled':
        yield Finding(ref, 'ScalingDisabled', f'{title} is off while its target has 0 replicas.', severity='info')
    elif active.get('status') == 'False':
        advice = ['A utilization target needs ready pods with resources.requests on every container.']
        yield Finding(ref, 'NoMetrics', f'{title} cannot compute a replica count.', [active.get('message')], advice)
    elif limited.get('reason') == 'TooManyReplicas':
        message = f'{title} wants more pods, but maxReplicas stops it at {most}.'
        advice = [f'Raise spec.maxReplicas with `kubectl edit {ref.args}`, or give each pod more resources.']
        yield Finding(ref, 'AtMaxReplicas', message, details, advice)
    elif limited.get('reason') == 'TooFewReplicas':
        message = f'{title} wants fewer pods, but minReplicas keeps {least}.'
        yield Finding(ref, 'AtMinReplicas', message, details, ['Lower spec.minReplicas to run fewer.'], 'info')
    else:
        details += [c.get('message', '') for c in (able, limited) if c.get('reason', '').startswith('Scale')]
        message = f'{title} keeps the replicas between {least} and {most}. It overrides manual scaling.'
        yield Finding(ref, 'Autoscaled', message, details, severity='info')


def _metrics(obj: Obj) -> Iterator[str]:
    for wanted, seen in zip(
        spec_of(obj).get('metrics') or (), status_of(obj).get('currentMetrics') or (), strict=False
    ):
        field = wanted['type'][0].lower() + wanted['type'][1:]
        source = wanted.get(field) or {}
        current = (seen.get(field) or {}).get('current') or {}
        name = (source.get('metric') or source).get('name')
        target = source.get('target') or {}
        for measure in sorted(current.keys() & target.keys()):
            unit = '%' if measure == 'averageUtilization' else ''
            yield f'The metric {name} is at {current[measure]}{unit}, and its target is {target[measure]}{unit}.'


def _suspended(ref: Ref) -> Finding:
    advice = [f"""Resume it with `kctl patch {ref.args} -p '{{"spec":{{"suspend":false}}}}'`."""]
    return Finding(ref, 'Suspended', f'The {ref.resource.kind} is suspended.', (), advice, 'waiting')


async def job(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    active = status_of(obj).get('active') or 0
    if condition_is(obj, 'Complete'):
        yield Finding(ref, 'Completed', 'The Job has completed.', severity='info')
        return
    if condition_is(obj, 'Failed'):
        details = [(get_condition(obj, 'Failed') or {}).get('message')]
        restarts = get_path(obj, 'spec.template.spec.restartPolicy') == 'OnFailure'
        advice = [
            'A failed Job is not retried. Correct the cause, delete the Job and create it again.',
            'Its pods were deleted. With restartPolicy: Never, failed pods stay and are explained here.'
            if restarts
            else '',
        ]
        yield Finding(ref, 'JobFailed', 'The Job has failed.', details, advice)
    elif spec_of(obj).get('suspend'):
        yield _suspended(ref)
    else:
        running = Finding(ref, 'Running', f'The Job has {counted(active, "active pod")}.', severity='waiting')
        yield await _failed_create(reader, ref, obj, lacking=not active) or running
    own = await _owned(reader, PODS, obj)
    async for finding in pods.unready(reader, own):
        yield finding
    blocked = await policies.dns(reader, own[-1]) if own else None
    if blocked:
        yield blocked


async def cronjob(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    spec = spec_of(obj)
    last = status_of(obj).get('lastScheduleTime')
    if spec.get('suspend'):
        yield _suspended(ref)
    message = f'The schedule "{spec.get("schedule")}" ' + (f'last ran {ago(reader, last)}.' if last else 'has not run.')
    blocked = spec.get('concurrencyPolicy') == 'Forbid' and status_of(obj).get('active')
    details = ['No Job starts while one is active, because concurrencyPolicy is Forbid.' if blocked else '']
    failure = await _failed_create(reader, ref, obj, lacking=True)
    if failure:
        yield failure
    yield Finding(ref, 'Scheduled', message, details, severity='info')
    async for finding in generic.warnings(reader, ref, obj, lambda reason: reason != 'FailedCreate'):
        yield finding
    for newest in sorted(await _owned(reader, JOBS, obj), key=lambda j: meta(j)['creationTimestamp'])[-1:]:
        async for finding in job(reader, Ref.of(JOBS, newest), newest):
            yield finding
