"""Why a pod is Pending, not ready, restarted or evicted."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from kapi.history.changes import Ref
from kapi.history.milestones import container_statuses, eviction_of
from kapi.why import claims, devices, generic, infrastructure, machine, policies
from kapi.why.containers import Container
from kapi.why.findings import Finding, Findings, events_of
from kapi.why.inquiry import Inquiry
from kapi.why.remedies import ENDINGS, SETUPS, advice_for
from kapi.why.scheduling import unscheduled
from kcore.counts import counted
from kcore.meta.gvk import CONFIGMAPS, NODES, PERSISTENTVOLUMECLAIMS, PODS, SECRETS
from kcore.meta.objects import (
    Obj,
    condition_is,
    deleting,
    get_path,
    is_pod_finished,
    is_pod_ready,
    spec_of,
    status_of,
)
from kcore.meta.podrefs import objects_used_by

SAMPLES_MAX = 5
"""The most pods that are explained out of many, one for each state."""
_CREATE = {'configmaps': (CONFIGMAPS, 'configmap'), 'secrets': (SECRETS, 'secret generic')}
_SETUP_FAILURES = frozenset({'FailedMount', 'FailedAttachVolume', 'FailedCreatePodSandBox'})
_SURPRISES = frozenset(
    {
        'ImageStandIn',
        'SharedFiles',
        'SharedNetwork',
        'SecurityNotEnforced',
        'VolumesLost',
        'FailedPreStopHook',
        'SingleUser',
        'UserNotSwitched',
        'SystemCallRefused',
    }
)
"""The reasons of warnings about a pod that runs, but not as its author expects."""
_RESIZES = {
    'Deferred': ('The resize of the pod waits for room on its node.', 'Request less, or shrink or move other pods.'),
    'Infeasible': ('The node cannot resize the pod.', 'Request less, or create the pod again on a larger node.'),
    'Error': ('The node could not apply the new resources yet.', 'A memory limit has to be above the current usage.'),
}
_EVICTIONS = {
    'Evicted': ('by its node, for lack of a resource', 'Set requests and limits that cover what the pod uses.'),
    'PreemptionByScheduler': ('to make room for a pod of higher priority', 'Add capacity, or raise its priority.'),
    'DeletionByTaintManager': ('because its node failed or got a NoExecute taint', 'See `kctl why node/{node}`.'),
    'EvictionByEvictionAPI': ('on request, for example by a drain of its node', ''),
    'DeletionByPodGC': ('because its node no longer exists', ''),
    'TerminationByKubelet': ('by its node', 'See `kctl why node/{node}`.'),
}
_FREE_DISK = (
    'Free {what} on the disk that holds the data directory of {{node}}; `{command}` shows it. '
    'Other programs of the machine may be the cause.'
)
_SHORTAGES = {
    'low on resource: inodes': (
        'by its node, whose disk has too few free inodes',
        _FREE_DISK.format(what='inodes, by deleting files,', command='df -i'),
    ),
    'low on resource: ephemeral-storage': (
        'by its node, whose disk has too little free space',
        _FREE_DISK.format(what='space', command='df -h') + ' If this pod is, limit its ephemeral-storage.',
    ),
    'low on resource: pids': (
        'by its node, whose machine has too few free process IDs',
        'End the programs that run too many processes or threads on the machine of {node}, or raise kernel.pid_max.',
    ),
    'The node had condition': ('before its start, because its node lacks a resource', 'See `kctl why node/{node}`.'),
}
"""The evictions that requests and limits do not prevent, by a part of the kubelet's message."""


def eviction(ref: Ref, obj: Obj) -> Finding | None:
    found = eviction_of(obj)
    if found is None:
        return None
    why, advice = _EVICTIONS.get(found.get('reason', ''), (f'({found.get("reason")})', ''))
    cause = next((cause for text, cause in _SHORTAGES.items() if text in (found.get('message') or '')), None)
    if cause:
        why, advice = cause
    advice = advice.format(node=spec_of(obj).get('nodeName'))
    return Finding(ref, 'Evicted', f'The pod was evicted {why}.', [found.get('message')], [advice])


async def pod(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    surprises = generic.warnings(reader, ref, obj, _SURPRISES.__contains__)
    for source in (
        _state(reader, ref, obj),
        surprises,
        _resizes(ref, obj),
        machine.of_ready_pod(reader, ref, obj),
        policies.of_pod(reader, obj),
    ):
        async for finding in source:
            yield finding


async def _resizes(ref: Ref, obj: Obj) -> Findings:
    for condition in status_of(obj).get('conditions') or ():
        reason = condition.get('reason')
        if condition['type'].startswith('PodResize') and reason in _RESIZES:
            message, advice = _RESIZES[reason]
            yield Finding(ref, f'Resize{reason}', message, [condition.get('message')], [advice], severity='waiting')


async def _state(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    found = [finding async for finding in _obstacles(reader, ref, obj)]
    node = spec_of(obj).get('nodeName')
    status = status_of(obj)
    if all(finding.severity == 'info' for finding in found) and not deleting(obj):
        if status.get('phase') == 'Succeeded':
            yield Finding(ref, 'Completed', 'The pod has completed successfully.', severity='info')
        elif status.get('phase') == 'Failed':
            yield Finding(ref, 'Failed', 'The pod has failed.', [status.get('message')])
        elif is_pod_ready(obj):
            yield Finding(ref, 'Ready', f'The pod is running and ready on {node}.', severity='info')
        else:
            last = [f'Last event: {event.get("message")}' for event in (await events_of(reader, obj))[:1]]
            yield Finding(ref, 'NotReady', f'The pod is on {node} and is not ready yet.', last, severity='waiting')
    for finding in found:
        yield finding


async def _obstacles(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    node = Ref(NODES, '', spec_of(obj).get('nodeName') or '')
    status = status_of(obj)
    if node.name and not is_pod_finished(obj):
        failure = await _node_failure(reader, node, obj)
        if failure:
            yield failure
    evicted = eviction(ref, obj)
    if evicted:
        yield evicted
    elif status.get('phase') == 'Failed' and status.get('reason'):
        reason = status['reason']
        advice = [advice_for(ENDINGS, reason)]
        yield Finding(ref, reason, f'The node ended the pod: {reason}.', [status.get('message')], advice)
    elif not deleting(obj):
        async for finding in _on_node(reader, ref, obj) if node.name else _without_node(reader, ref, obj):
            yield finding


async def _node_failure(reader: Inquiry, node: Ref, obj: Obj) -> Finding | None:
    found = await reader.get(node)
    if found:
        return infrastructure.node_failure(reader, node, found)
    if await reader.is_missing(node):
        return Finding(
            node, 'NodeMissing', f'Node {node.name} does not exist.', (), ['Check spec.nodeName of the pod.']
        )
    if not is_pod_ready(obj) and any(e.get('reason') == 'NodeNotReady' for e in (await events_of(reader, obj))[:1]):
        return Finding(node, 'NodeNotReady', f'Node {node.name} is not ready.', (), ['Ask your administrator.'])
    return None


async def _without_node(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    provisioning = False
    for plural, name in sorted(objects_used_by(spec_of(obj), ref.name)):
        claim = Ref(PERSISTENTVOLUMECLAIMS, ref.namespace, name)
        if plural != claim.resource.plural:
            continue
        found = await reader.get(claim)
        if found:
            provisioning |= claims.is_placed(found)
            async for finding in claims.claim(reader, claim, found):
                if finding.severity == 'problem':
                    yield finding
        elif await reader.is_missing(claim):
            yield _missing(ref, claim, 'Create the claim')
    waits = [finding async for finding in devices.of_pod(reader, ref, obj)]
    for finding in waits:
        yield finding
    verdict = await unscheduled(reader, ref, obj)
    is_quiet = verdict.reason in {'NotScheduled', 'Preempting'}  # a pod that waits to be bound is nominated, too
    if waits and is_quiet:
        return
    if provisioning and is_quiet:
        message = 'The scheduler has chosen a node, and waits until the claims of the pod have their volumes.'
        verdict = Finding(ref, 'WaitsForVolume', message, severity='waiting')
    yield verdict


async def _on_node(reader: Inquiry, ref: Ref, obj: Obj) -> Findings:
    events = await events_of(reader, obj)
    statuses = container_statuses(obj)
    found = [finding for status in statuses async for finding in Container(reader, ref, obj, status, events).findings()]
    if not found and status_of(obj).get('phase') == 'Pending' and not condition_is(obj, 'PodReadyToStartContainers'):
        found = [_not_set_up(reader, ref, obj, event) for event in events if event.get('reason') in _SETUP_FAILURES][:1]
    for finding in found:
        yield _missing_configuration(ref, obj, finding) or finding
    for gate in (g['conditionType'] for g in spec_of(obj).get('readinessGates') or ()):
        if not condition_is(obj, gate):
            advice = ['Check the controller that sets this condition, or remove the gate.']
            yield Finding(ref, 'ReadinessGate', f'The pod waits for its readiness gate {gate}.', (), advice, 'waiting')


def _not_set_up(reader: Inquiry, ref: Ref, obj: Obj, event: Obj) -> Finding:
    reason = event['reason']
    said = event.get('message', '')
    what = 'the sandbox or the network' if reason == 'FailedCreatePodSandBox' else 'a volume'
    host_paths = (volume['name'] for volume in spec_of(obj).get('volumes') or () if 'hostPath' in volume)
    on_machine = 'hostPath type check' in said or any(f'volume "{name}"' in said for name in host_paths)
    advice = machine.host_path(reader) if on_machine else advice_for(SETUPS, said)
    return Finding(ref, reason, f'The node cannot set up {what} of the pod.', [said], [advice])


def _missing_configuration(ref: Ref, obj: Obj, finding: Finding) -> Finding | None:
    """A clearer finding, if the node complains about a ConfigMap or Secret that does not exist."""
    complaint = ' '.join(filter(None, finding.details))
    for plural, name in sorted(objects_used_by(spec_of(obj), ref.name)):
        if plural in _CREATE and f'{plural[:-1]} "{name}" not found' in complaint:
            resource, words = _CREATE[plural]
            command = f'kctl create {words} {name} -n {ref.namespace} --from-literal KEY=VALUE'
            return _missing(ref, Ref(resource, ref.namespace, name), f'Create it with `{command}`')
    return None


def _missing(ref: Ref, needed: Ref, remedy: str) -> Finding:
    kind = needed.resource.kind
    message = f'Pod {ref.name} needs the {kind} "{needed.name}", which does not exist in namespace {ref.namespace}.'
    return Finding(needed, f'Missing{kind}', message, (), [f'{remedy}, or correct the name in the pod.'])


async def unready(reader: Inquiry, pods: Sequence[Obj]) -> Findings:
    """What is wrong with the pods of a workload or a Service."""
    groups: dict[object, list[Obj]] = defaultdict(list)
    for obj in pods:
        if not is_pod_ready(obj) and status_of(obj).get('phase') != 'Succeeded':
            waits = tuple(get_path(status, 'state.waiting.reason') for status in container_statuses(obj))
            groups[status_of(obj).get('phase'), deleting(obj), waits].append(obj)
    for first, *others in sorted(groups.values(), key=len, reverse=True)[:SAMPLES_MAX]:
        alike = f'The state is the same in {counted(len(others), "other pod")}.' if others else ''
        async for finding in _state(reader, Ref.of(PODS, first), first):
            yield replace(finding, details=[*finding.details, alike])
