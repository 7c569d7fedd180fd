"""What `kubectl get pods` shows: one word for the state of many containers.

Source: pkg/printers/internalversion/printers.go, printPod.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Any

from kapi.kinds.printing import AGE, NONE, changed_by, text
from kapi.registry.kind import PrinterColumn
from kcore.features import ungated
from kcore.meta.objects import Obj, condition_is, is_pod_finished, is_pod_ready, spec_of, status_of
from kcore.meta.times import age

UNREACHABLE = 'NodeLost'
_INITIALIZING = 'PodInitializing'


@dataclass(slots=True)
class Summary:
    """The facts that a pod's table row is made of, gathered container by container."""

    reason: str
    ready: int = 0
    total: int = 0
    restarts: int = 0
    last_restart: str = ''
    """The time at which a restarted container's last run ended. It is RFC 3339 in UTC, and so sorts as text."""

    def count_restart(self, container: Obj) -> None:
        self.restarts += int(container.get('restartCount') or 0)
        finished = ((container.get('lastState') or {}).get('terminated') or {}).get('finishedAt') or ''
        self.last_restart = max(self.last_restart, finished)


def summarize(pod: Obj, *, failures_first: bool = True) -> Summary:
    """Compute the columns READY, STATUS and RESTARTS of a pod.

    With `failures_first`, a failure outranks `Completed`.
    """
    spec = spec_of(pod)
    status = status_of(pod)
    phase = status.get('phase') or ''
    sidecars = {c.get('name') for c in spec.get('initContainers') or () if c.get('restartPolicy') == 'Always'}
    summary = Summary(status.get('reason') or phase, total=len(spec.get('containers') or ()) + len(sidecars))
    for condition in status.get('conditions') or ():
        if condition.get('type') == 'PodScheduled' and condition.get('reason') == 'SchedulingGated':
            summary.reason = 'SchedulingGated'
    waiting_for_init, of_sidecars = _init_containers(spec, status, sidecars, summary)
    if not waiting_for_init or condition_is(pod, 'Initialized'):
        summary.restarts = of_sidecars.restarts
        summary.last_restart = of_sidecars.last_restart
        _main_containers(pod, summary, failures_first=failures_first)
    if (pod.get('metadata') or {}).get('deletionTimestamp'):
        if status.get('reason') == UNREACHABLE:
            summary.reason = 'Unknown'
        elif not is_pod_finished(pod):
            summary.reason = 'Terminating'
    return summary


def _init_containers(spec: Obj, status: Obj, sidecars: set[Any], summary: Summary) -> tuple[bool, Summary]:
    """Whether an init container still blocks the pod, and a summary of the restarts of the sidecars alone."""
    of_sidecars = Summary('')
    for i, container in enumerate(status.get('initContainerStatuses') or ()):
        summary.count_restart(container)
        sidecar = container.get('name') in sidecars
        if sidecar:
            of_sidecars.count_restart(container)
        state = container.get('state') or {}
        terminated = state.get('terminated')
        waiting = state.get('waiting') or {}
        if terminated and not terminated.get('exitCode'):
            continue
        if sidecar and container.get('started'):
            summary.ready += bool(container.get('ready'))
            continue
        if terminated:
            summary.reason = f'Init:{_ended(terminated)}'
        elif waiting.get('reason') not in (None, '', _INITIALIZING):
            summary.reason = f'Init:{waiting["reason"]}'
        else:
            summary.reason = f'Init:{i}/{len(spec.get("initContainers") or ())}'
        return True, of_sidecars
    return False, of_sidecars


def _main_containers(pod: Obj, summary: Summary, *, failures_first: bool) -> None:
    running = False
    failure = ''
    for container in reversed(status_of(pod).get('containerStatuses') or ()):
        summary.count_restart(container)
        state = container.get('state') or {}
        if (state.get('waiting') or {}).get('reason'):
            summary.reason = state['waiting']['reason']
        elif state.get('terminated') is not None:
            summary.reason = _ended(state['terminated'])
            if failures_first and state['terminated'].get('exitCode'):
                failure = summary.reason
        elif container.get('ready') and state.get('running') is not None:
            running = True
            summary.ready += 1
    if summary.reason == 'Completed' and (running or failure):
        summary.reason = 'Running' if running and is_pod_ready(pod) else failure or 'NotReady'


def _ended(terminated: Obj) -> str:
    if terminated.get('reason'):
        return str(terminated['reason'])
    if terminated.get('signal'):
        return f'Signal:{terminated["signal"]}'
    return f'ExitCode:{terminated.get("exitCode") or 0}'


def _ready(pod: Obj, _now: datetime) -> str:
    summary = summarize(pod)
    return f'{summary.ready}/{summary.total}'


def _status(pod: Obj, _now: datetime) -> str:
    return summarize(pod).reason


def _first_status(pod: Obj, _now: datetime) -> str:
    return summarize(pod, failures_first=False).reason


def _restarts(pod: Obj, now: datetime) -> str:
    summary = summarize(pod)
    if summary.restarts and summary.last_restart:
        return f'{summary.restarts} ({age(summary.last_restart, now)} ago)'
    return str(summary.restarts)


def _ip(pod: Obj, _now: datetime) -> str:
    status = status_of(pod)
    ips = status.get('podIPs') or ()
    return (ips[0].get('ip') if ips else status.get('podIP')) or NONE


def _readiness_gates(pod: Obj, _now: datetime) -> str:
    gates = spec_of(pod).get('readinessGates') or ()
    if not gates:
        return NONE
    return f'{sum(condition_is(pod, gate.get("conditionType", "")) for gate in gates)}/{len(gates)}'


_COMPLETED = {'Succeeded': 'The pod has completed successfully.', 'Failed': 'The pod failed.'}


def row_conditions(pod: Obj) -> list[Obj]:
    """The conditions of a pod's Table row, by which `kubectl get` can leave out completed pods."""
    phase = status_of(pod).get('phase')
    if phase not in _COMPLETED:
        return []
    return [{'type': 'Completed', 'status': 'True', 'reason': phase, 'message': _COMPLETED[phase]}]


POD_COLUMNS = (
    PrinterColumn('Ready', _ready, description='Containers that are ready, of all that should be.'),
    *changed_by(
        ungated.POD_SHOWS_FAILURE_REASON,
        PrinterColumn('Status', _first_status, description='State of the containers taken together.'),
        _status,
    ),
    PrinterColumn('Restarts', _restarts, description='How often containers were restarted, and when last.'),
    AGE,
    PrinterColumn('IP', _ip, priority=1, description='Address of the pod.'),
    PrinterColumn('Node', text('spec.nodeName', NONE), priority=1, description='Node that the pod is bound to.'),
    PrinterColumn(
        'Nominated Node', text('status.nominatedNodeName', NONE), priority=1, description='Node being cleared for it.'
    ),
    PrinterColumn(
        'Readiness Gates', _readiness_gates, priority=1, description='Extra conditions met, of all that are asked for.'
    ),
)
