"""`status` of a pod as the API shows it, a pure function of the view. Source: kubelet_pods.go, status/generate.go."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj, status_of
from kcore.meta.restarts import can_restart_all, should_restart
from kcore.meta.times import format_duration, format_time
from knode.pods import sizes
from knode.pods.model import (
    CONTAINER_CREATING,
    ContainerKind,
    PodFailure,
    PodView,
    ProbeResults,
    WaitingReason,
    containers_of,
)
from knode.pods.noticing import unnoticed
from knode.pods.phase import phase, phase_of_containers
from knode.pods.plan import EXIT_SHOWN_S, is_in_crash_loop_backoff
from knode.pods.resources import qos_class
from knode.pods.restarts import RESTARTING_ALL, is_finished, is_from_earlier_round, is_restarting_all, will_restart
from knode.runtime.driver import NS_PER_SECOND, ContainerRecord

RUNTIME = 'process'
TERMINAL_PHASES = frozenset({'Succeeded', 'Failed'})


NOT_FOUND = {
    'exitCode': 137,
    'reason': 'ContainerStatusUnknown',
    'startedAt': None,
    'finishedAt': None,
    'message': 'The container could not be located when the pod was terminated',
}
"""The terminated state of a container that was never started, in a pod that has ended."""


@dataclass(frozen=True, slots=True)
class PodPlacement:
    """The pod's addresses and start time, and what else its status needs beside the view."""

    pod_ips: tuple[str, ...]
    host_ips: tuple[str, ...]
    start_time: str
    messages: Mapping[str, str]
    """Termination messages by container id."""
    reported: Mapping[str, Any] | None = None
    """The status computed before this one; the API's copy may lag behind it."""
    gates: Gates = DEFAULT


def pod_status(view: PodView, place: PodPlacement) -> dict[str, Any]:
    """The whole status; conditions of other writers are kept from the pod."""
    if view.failure is not None and view.failure.refused:
        return _refused(view, place, view.failure)
    view = _bridged(_noticed(view), place.reported or {})
    old: Obj = status_of(view.pod)
    now_phase = phase(view)
    has_ended = now_phase in TERMINAL_PHASES
    if has_ended:  # nothing will start any more, so no container shows an obstacle
        view = replace(view, waits={})
    lists: dict[str, list[dict[str, Any]]] = {'init': [], 'main': [], 'ephemeral': []}
    for c, kind in containers_of(view.spec):
        lists['init' if kind == 'sidecar' else kind].append(_container(view, place, c, kind))
    if has_ended:
        _end_unstarted(view, lists)
    failure = view.failure if now_phase == 'Failed' else None  # a reason such as Evicted comes only with the phase
    result: dict[str, Any] = {
        'phase': now_phase,
        'conditions': _conditions(view, place, phase_of_containers(view), lists),
        'hostIP': next(iter(place.host_ips), ''),
        'hostIPs': [{'ip': ip} for ip in place.host_ips],
        'startTime': old.get('startTime') or place.start_time,
        'containerStatuses': _by_name(lists['main']),
        'qosClass': old.get('qosClass') or qos_class(view.spec),
        'reason': failure.reason if failure else None,
        'message': failure.message if failure else None,
    }
    if place.pod_ips:
        result |= {'podIP': place.pod_ips[0], 'podIPs': [{'ip': ip} for ip in place.pod_ips]}
    generation = _generation(view, place)
    if generation:
        result['observedGeneration'] = generation
    if place.gates.is_enabled('InPlacePodLevelResourcesVerticalScaling'):
        result |= sizes.pod_status(view)
    if lists['init']:
        result['initContainerStatuses'] = _still_completed(view, lists['init'], old)
    if lists['ephemeral']:
        result['ephemeralContainerStatuses'] = _by_name(lists['ephemeral'])
    return result


def before_the_end(previous: Mapping[str, Any], final: Mapping[str, Any]) -> dict[str, Any]:
    """The status that a kubelet shows between a live pod's `previous` one and the terminal one.

    It reports the last exit at once, but keeps the old phase until it has stopped the sandbox. A pod that the node
    fails, as for its deadline, is Failed before its unstarted containers are shown as terminated.
    Source: status_manager.go mergePodStatus and TerminatePod.
    """
    result = dict(final)
    if final.get('reason'):
        for key in ('initContainerStatuses', 'containerStatuses'):
            if key in final and key in previous:
                pairs = zip(previous[key], final[key], strict=True)
                result[key] = [old if new['state'] == {'terminated': NOT_FOUND} else new for old, new in pairs]
        return result
    kept = {c['type']: c for c in previous.get('conditions', ()) if c['type'] == 'PodReadyToStartContainers'}
    result['conditions'] = [kept.get(c['type'], c) for c in final.get('conditions', ())]
    result['phase'] = previous['phase']
    return result


def _by_name(statuses: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Container statuses in a kubelet's order, which is that of the spec only for init containers."""
    return sorted(statuses, key=lambda shown: shown['name'])


def _refused(view: PodView, place: PodPlacement, failure: PodFailure) -> dict[str, Any]:
    """The status of a pod that the node has not admitted. It has no conditions. Source: rejectPod."""
    old = status_of(view.pod)
    result: dict[str, Any] = {
        'phase': 'Failed',
        'reason': failure.reason,
        'message': failure.message,
        'startTime': old.get('startTime') or (place.reported or {}).get('startTime') or place.start_time,
        'qosClass': old.get('qosClass') or qos_class(view.spec),
    }
    generation = _generation(view, place)
    if generation:
        result['observedGeneration'] = generation
    return result


def _generation(view: PodView, place: PodPlacement) -> int:
    """The generation that the status reports as observed; 0 for none."""
    return (
        int(view.pod['metadata'].get('generation', 0)) if place.gates.is_enabled('PodObservedGenerationTracking') else 0
    )


def _still_completed(view: PodView, statuses: list[dict[str, Any]], old: Obj) -> list[dict[str, Any]]:
    """Keep init containers shown as completed while they run again in a new sandbox.

    The API accepts another state only under the restart policy Always, or if all containers can be restarted.
    Source: pkg/apis/core/validation, ValidateInitContainerStateTransition.
    """
    if can_restart_all(view.spec):
        return statuses
    inits = {
        c['name'] for c, kind in containers_of(view.spec) if kind == 'init' and not should_restart(view.spec, c, 0)
    }
    done = {s['name']: s for s in old.get('initContainerStatuses') or () if s['name'] in inits and s.get('ready')}
    return [s if 'terminated' in s['state'] else done.get(s['name'], s) for s in statuses]


def _noticed(view: PodView) -> PodView:
    """The view without the attempts that do not count as running yet."""
    hidden = unnoticed(view)
    if not hidden:
        return view
    records = {name: [r for r in rs if r.finished_ns or r.id not in hidden] for name, rs in view.records.items()}
    if any(r.facts.kind == 'sidecar' and not records[r.name] for r in view.running()):
        # A kubelet turns to the next container only when it has seen the sidecar run, so it knows no obstacle yet.
        ephemeral = {c['name'] for c in view.spec.get('ephemeralContainers') or ()}
        view = replace(view, waits={name: wait for name, wait in view.waits.items() if name in ephemeral})
    return replace(view, records=records)


def _bridged(view: PodView, reported: Mapping[str, Any]) -> PodView:
    """The view in which a container that was just stopped for replacement still runs.

    A kubelet replaces it in one step.
    """
    if view.grace_s is not None or view.failure is not None:
        return view
    for shown in reported.get('containerStatuses') or ():
        r = view.latest(shown['name'])
        if r and r.facts.replaced and view.now < r.finished_s + EXIT_SHOWN_S and 'running' in shown['state']:
            records = {**view.records, r.name: [*view.records[r.name][:-1], replace(r, finished_ns=0)]}
            view = replace(
                view,
                records=records,
                probe_results={**view.probe_results, r.id: ProbeResults(shown['started'], shown['ready'])},
            )
    return view


def _container(view: PodView, place: PodPlacement, c: Obj, kind: ContainerKind) -> dict[str, Any]:
    """The status of one container. Source: convertToAPIContainerStatuses."""
    records = view.records.get(c['name'], ())
    latest = records[-1] if records else None
    previous = records[-2] if len(records) > 1 else None
    state, last = _states(view, place, c, kind, latest=latest, previous=previous)
    started, ready = _started_and_ready(view, kind, latest)
    result = {
        'name': c['name'],
        'image': (latest.facts.image if latest else '') or c['image'],  # a changed image shows only once it runs
        'imageID': latest.facts.image_id if latest else '',
        'containerID': f'{RUNTIME}://{latest.id}' if latest else '',
        'state': state,
        'lastState': last,
        'ready': ready,
        'started': started,
        'restartCount': latest.attempt if latest else 0,
    }
    mounts = c.get('volumeMounts')
    if mounts:
        result['volumeMounts'] = [_mount(m, latest) for m in mounts]
    if latest is not None and kind != 'ephemeral':  # an ephemeral container may have no resources
        result |= _resources(c, kind, latest)
    if latest is not None and latest.facts.user:
        result['user'] = {'linux': latest.facts.user}
    return result


def _started_and_ready(view: PodView, kind: ContainerKind, latest: ContainerRecord | None) -> tuple[bool, bool]:
    """Whether a container has passed its startup probe, and its readiness probe. Source: prober, UpdatePodStatus."""
    if latest is None:
        return False, False
    if kind == 'init':  # it has no probes, and is ready once it has succeeded
        return latest.running, bool(latest.finished_ns) and latest.exit_code == 0
    results = view.probe_results_of(latest)
    started = latest.running and results.started
    return started, started and results.ready


def _resources(c: Obj, kind: ContainerKind, latest: ContainerRecord) -> dict[str, Any]:
    """The resources that a container really has, and the requests that the node has granted. A resize parts them."""
    allocated = c.get('resources') or {}
    is_ended_init = kind == 'init' and not latest.running  # no process is left that a resize would have to reach
    actual = None if is_ended_init else latest.facts.resources
    result = {'resources': allocated if actual is None else actual}
    if allocated.get('requests'):
        result['allocatedResources'] = allocated['requests']
    return result


def _end_unstarted(view: PodView, lists: Mapping[str, list[dict[str, Any]]]) -> None:
    """Show containers that an ended pod has never started as terminated, so that the pod has a cause of its failure.

    These are the main containers of an initialized pod, or else the first init container.
    Source: status_manager.go TerminatePod.
    """
    for shown in lists['main'] if _has_initialized(view) else lists['init'][:1]:
        if view.latest(shown['name']) is None:
            shown['state'] = {'terminated': NOT_FOUND}


def _has_initialized(view: PodView) -> bool:
    """Whether the pod was past its last init container when it had to end."""
    inits = view.spec.get('initContainers')
    if not inits or any(view.latest(c['name']) for c in view.spec['containers']):
        return True
    last = inits[-1]
    record = view.latest(last['name'])
    if record is None:
        return False
    if last.get('restartPolicy') == 'Always':
        return record.stopping and ('startupProbe' not in last or bool(record.facts.started))
    return record.exit_code == 0 and not record.stopping


def _mount(m: Obj, latest: ContainerRecord | None) -> dict[str, Any]:
    found = {'name': m['name'], 'mountPath': m['mountPath']}
    if not m.get('readOnly'):
        return found
    requested = m.get('recursiveReadOnly', 'Disabled')
    deep = requested == 'Enabled' or (requested == 'IfPossible' and latest is not None and latest.facts.mounts > 0)
    return {**found, 'readOnly': True, 'recursiveReadOnly': 'Enabled' if deep else 'Disabled'}


def _states(
    view: PodView,
    place: PodPlacement,
    c: Obj,
    kind: ContainerKind,
    *,
    latest: ContainerRecord | None,
    previous: ContainerRecord | None,
) -> tuple[dict[str, Any], dict[str, Any]]:
    """A container's `state` and `lastState`. While it waits for a restart, its latest exit is the last state."""
    last = {'terminated': _terminated(place, previous)} if previous else {}
    wait = view.waits.get(c['name']) or WaitingReason(CONTAINER_CREATING)
    has_obstacle = wait.reason != CONTAINER_CREATING  # such as ImagePullBackOff
    if latest is None or (has_obstacle and not latest.running):
        return _waiting(view, wait), {'terminated': _terminated(place, latest)} if latest else {}
    if latest.running:
        return {'running': {'startedAt': _time(latest.started_ns)}}, last
    ended = {'terminated': _terminated(place, latest)}
    has_completed_retry = kind == 'init' and not latest.exit_code and not view.round
    if view.grace_s is not None or has_completed_retry:
        return ended, {}  # a kubelet has removed the earlier attempt by now
    is_final = view.failure is not None or not will_restart(view, c, kind, latest)
    if is_final or (kind == 'sidecar' and is_finished(view)):
        return ended, last
    if is_from_earlier_round(view, latest):
        return {
            'waiting': {'reason': RESTARTING_ALL, 'message': 'All containers of the pod are restarted in place'}
        }, ended
    if is_in_crash_loop_backoff(latest, view.now):
        return {'waiting': {'reason': 'CrashLoopBackOff', 'message': backoff_message(view.pod, latest)}}, ended
    if latest.reason == 'StartError':
        return {'waiting': {'reason': 'RunContainerError', 'message': latest.message}}, ended
    why = latest.facts.post_start_error
    if why:
        return {'waiting': {'reason': 'PostStartHookError', 'message': why}}, ended
    if latest.facts.replaced:  # under the policy Never, the API takes a terminated state as final
        return _waiting(view, wait), ended
    return ended, last


def backoff_message(pod: Obj, record: ContainerRecord) -> str:
    meta = pod['metadata']
    pause = format_duration(record.facts.backoff_s)
    pod_name = f'{meta["name"]}_{meta["namespace"]}({meta["uid"]})'
    return f'back-off {pause} restarting failed container={record.name} pod={pod_name}'


def _waiting(view: PodView, wait: WaitingReason) -> dict[str, Any]:
    initializing = wait.reason == CONTAINER_CREATING and view.spec.get('initContainers')
    waiting = {'reason': 'PodInitializing' if initializing else wait.reason}
    if wait.message:
        waiting['message'] = wait.message
    return {'waiting': waiting}


def _terminated(place: PodPlacement, r: ContainerRecord) -> dict[str, Any]:
    result: dict[str, Any] = {
        'exitCode': r.exit_code,
        'reason': r.facts.reason or r.reason,
        'startedAt': _time(r.started_ns) if r.started_ns else '1970-01-01T00:00:00Z',
        'finishedAt': _time(r.finished_ns),
        'containerID': f'{RUNTIME}://{r.id}',
    }
    message = place.messages.get(r.id) or r.message
    if message:
        result['message'] = message
    return result


def _time(ns: int) -> str:
    return format_time(datetime.fromtimestamp(ns / NS_PER_SECOND, UTC))


OWN_CONDITIONS = (
    'PodReadyToStartContainers',
    'Initialized',
    'Ready',
    'ContainersReady',
    'PodScheduled',
    'DisruptionTarget',
    'PodResizePending',
    'PodResizeInProgress',
    'AllContainersRestarting',
)
"""The conditions whose previous value comes from the last report. With the API's lagging copy they would flap."""
RESIZES = frozenset({'PodResizePending', 'PodResizeInProgress'})


def _sandbox_ready(view: PodView, gates: Gates) -> tuple[bool, str, str]:
    is_ready = bool(view.sandbox) and phase(view) not in TERMINAL_PHASES
    if is_ready or not gates.is_enabled(ungated.SANDBOX_NOT_READY_REASON):
        return is_ready, '', ''
    had_one = view.sandbox or any(view.latest(c['name']) for c, _ in containers_of(view.spec))
    return False, 'PodSandboxNotReady', 'pod sandbox is not ready' if had_one else 'no pod sandbox exists'


def _conditions(
    view: PodView, place: PodPlacement, now_phase: str, lists: Mapping[str, list[dict[str, Any]]]
) -> list[dict[str, Any]]:
    """The node's conditions of a pod. A copy of another writer's, such as a readiness gate, could undo its change."""
    previous = {c['type']: c for c in status_of(view.pod).get('conditions') or ()}
    previous |= {c['type']: c for c in (place.reported or {}).get('conditions') or () if c['type'] in OWN_CONDITIONS}
    stamp = format_time(datetime.fromtimestamp(view.now, UTC))
    # A pod that the node ends is unready at once, so that Services drop it while its containers stop.
    containers_ready = _containers_ready(view, 'Failed' if view.failure else now_phase, lists)
    found = {  # in the kubelet's order, because scripts read them by index
        'PodReadyToStartContainers': _sandbox_ready(view, place.gates),
        'Initialized': _initialized(view, now_phase, lists['init']),
        'Ready': _ready(view, previous, containers_ready),
        'ContainersReady': containers_ready,
        'PodScheduled': (True, '', ''),
    }
    if view.failure is not None and view.failure.disruption:
        text = view.failure.disruption_message or view.failure.message
        found['DisruptionTarget'] = (True, view.failure.disruption, text)
    found |= _resizes(view)
    if can_restart_all(view.spec):
        found['AllContainersRestarting'] = _restarting(view, now_phase)
    result = []
    generation = _generation(view, place)
    for kind, (good, reason, message) in found.items():
        value = 'True' if good else 'False'
        before = previous.get(kind, {})
        is_transition = before.get('status') != value  # a new reason or message alone is none
        condition: dict[str, Any] = {'type': kind, 'status': value, 'lastProbeTime': None}
        condition['lastTransitionTime'] = stamp if is_transition else before['lastTransitionTime']
        if generation:
            # A resize in progress names the generation that asked for it, although the spec may have changed again.
            granted = view.resize_generation if kind == 'PodResizeInProgress' else 0
            condition['observedGeneration'] = granted or generation
        # None takes what the API has: a condition that holds again must not keep the reason for which it did not.
        result.append(condition | {'reason': reason or None, 'message': message or None})
    return result


def _resizes(view: PodView) -> dict[str, tuple[bool, str, str]]:
    """The pod's resize conditions. Each is present while it is true, and absent otherwise."""
    found: dict[str, tuple[bool, str, str]] = {}
    if view.pending is not None:
        found['PodResizePending'] = (True, view.pending.reason, view.pending.message)
    if sizes.is_resizing(view):
        found['PodResizeInProgress'] = (True, 'Error' if view.resize_error else '', view.resize_error)
    return found


def _restarting(view: PodView, now_phase: str) -> tuple[bool, str, str]:
    if now_phase in TERMINAL_PHASES:
        return False, 'PodCompleted' if now_phase == 'Succeeded' else 'PodFailed', ''
    if is_restarting_all(view) and view.grace_s is None and view.failure is None:
        return True, 'RestartAllContainersStarted', 'container exited with restart policy rule'
    return False, '', ''


def obsolete(pod: Obj, now: Mapping[str, Any]) -> list[str]:
    """Types of conditions that the API's pod has and that do not hold any more."""
    passing = RESIZES if 'conditions' in now else {'PodScheduled'}  # a refused pod loses even that
    present = {c['type'] for c in status_of(pod).get('conditions') or () if c['type'] in passing}
    return sorted(present - {c['type'] for c in now.get('conditions') or ()}) if present else []


def conditions_of_others(pod: Obj, now: Mapping[str, Any]) -> list[Obj]:
    """The conditions that the API's pod keeps beside the node's status `now`. A kubelet lists them first."""
    of_node = {*(c['type'] for c in now.get('conditions') or ()), *obsolete(pod, now)}
    return [c for c in status_of(pod).get('conditions') or () if c['type'] not in of_node]


def _initialized(view: PodView, now_phase: str, inits: list[dict[str, Any]]) -> tuple[bool, str, str]:
    if now_phase == 'Succeeded':
        return True, 'PodCompleted', ''
    if any(view.latest(c['name']) for c in view.spec['containers']):
        return True, '', ''
    sidecars = {c['name'] for c, k in containers_of(view.spec) if k == 'sidecar'}
    missing = [s['name'] for s in inits if not (s['started'] if s['name'] in sidecars else s['ready'])]
    if missing:
        return False, 'ContainersNotInitialized', f'containers with incomplete status: [{" ".join(missing)}]'
    return True, '', ''


def _containers_ready(
    view: PodView, now_phase: str, lists: Mapping[str, list[dict[str, Any]]]
) -> tuple[bool, str, str]:
    """The status, reason and message of the ContainersReady condition. Sidecars count as main containers do."""
    if now_phase in {'Succeeded', 'Failed'}:
        return False, f'Pod{"Completed" if now_phase == "Succeeded" else "Failed"}', ''
    sidecars = {c['name'] for c, k in containers_of(view.spec) if k == 'sidecar'}
    lasting = [*(s for s in lists['init'] if s['name'] in sidecars), *lists['main']]
    unready = [s['name'] for s in lasting if not s['ready']]
    if unready:
        return False, 'ContainersNotReady', f'containers with unready status: [{" ".join(unready)}]'
    return True, '', ''


def _ready(view: PodView, previous: Mapping[str, Obj], containers: tuple[bool, str, str]) -> tuple[bool, str, str]:
    if not containers[0]:
        return containers
    problems = []
    for gate in view.spec.get('readinessGates') or ():
        kind = gate['conditionType']
        if kind not in previous:
            problems.append(f'corresponding condition of pod readiness gate "{kind}" does not exist.')
        elif previous[kind].get('status') != 'True':
            value = previous[kind].get('status')
            problems.append(f'the status of pod readiness gate "{kind}" is not "True", but {value}')
    return not problems, 'ReadinessGatesNotReady' if problems else '', ', '.join(problems)
