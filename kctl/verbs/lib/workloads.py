"""The pods that `TYPE/NAME` stands for in `logs`, `exec` and `port-forward`.

Source: kubectl pkg/util/podutils (ByLogging, ActivePods), pkg/polymorphichelpers (GetFirstPod).
"""

import threading

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kcore.meta.objects import Obj, controller_of, get_condition, name_of, spec_of, status_of
from kctl.verbs.lib.session import Session
from kctl.verbs.lib.watching import RETRY_S

JOB_NAME = 'job-name'
"""The label that the pods of a Job have in every release of Kubernetes."""
WAIT_S = 60.0
"""How long `exec` and `port-forward` wait for a workload's first pod."""
LOGS_WAIT_S = 20.0


def pods_of(session: Session, obj: Obj, label: str, wait_s: float = WAIT_S) -> list[Obj]:
    """The pods of a workload, as soon as it has one. A CronJob has those of its newest Job. Raises CommandError."""
    if obj['kind'] != 'CronJob':
        selector = selector_of(obj, label)
    elif jobs := jobs_of(session, obj):
        selector = f'{JOB_NAME}={jobs[-1]}'
    else:
        raise CommandError(f'no jobs found for {label}')
    clock = Env.real().clock
    give_up = clock.monotonic() + wait_s
    while not (found := session.items(session.catalog.find('pods'), labels=selector)):
        if clock.monotonic() >= give_up:
            raise CommandError(f'no pods found for {label} within {wait_s:g} s')
        threading.Event().wait(RETRY_S)
    return found


def jobs_of(session: Session, cron_job: Obj) -> list[str]:
    """The names of a CronJob's Jobs, the oldest first."""
    jobs = session.items(session.catalog.find('jobs.batch'))
    own = [job for job in jobs if _owner(job) == ('CronJob', name_of(cron_job))]
    own.sort(key=lambda job: job['metadata'].get('creationTimestamp', ''))
    return [name_of(job) for job in own]


def _owner(job: Obj) -> tuple[str, str]:
    reference = controller_of(job) or {}
    return reference.get('kind', ''), reference.get('name', '')


def selector_of(obj: Obj, label: str) -> str:
    """The selector of an object's pods. Services and many custom resources have a plain map. Raises CommandError."""
    from kcore.meta import selectors  # noqa: PLC0415 — a command for one pod needs none

    selector = spec_of(obj).get('selector')
    if isinstance(selector, dict) and selector:
        if all(isinstance(value, str) for value in selector.values()):
            selector = {'matchLabels': selector}
        try:
            text = str(selectors.from_label_selector(selector))
            if text:
                return text
        except selectors.SelectorError as e:
            raise CommandError(f'{label} has an invalid selector: {e}') from None
    raise CommandError(f'cannot get the pods of {label}: it does not select pods')


def for_logs(pod: Obj) -> tuple[bool | int | str, ...]:
    """The sort key that puts the pod for `logs` first. A pod that has ended counts as much as a running one."""
    phase = {'Unknown': 1, 'Pending': 2}.get(status_of(pod).get('phase', ''), 0)
    ready_since = _ready_since(pod)
    return not spec_of(pod).get('nodeName'), phase, not ready_since, ready_since, -_restarts(pod), _created(pod)


def for_connections(pod: Obj) -> tuple[bool | int | str, ...]:
    """The sort key that puts the pod for `exec` and `port-forward` first: one that is ready and will stay."""
    phase = {'Running': 0, 'Unknown': 1}.get(status_of(pod).get('phase', ''), 2)
    ready_since = _ready_since(pod)
    is_ending = bool(pod['metadata'].get('deletionTimestamp'))
    is_unscheduled = not spec_of(pod).get('nodeName')
    return is_unscheduled, phase, not ready_since, is_ending, ready_since, _restarts(pod), _created(pod)


def _ready_since(pod: Obj) -> str:
    """When a pod became ready; empty if it is not. An unknown time sorts last."""
    ready = get_condition(pod, 'Ready') or {}
    return (ready.get('lastTransitionTime') or '~') if ready.get('status') == 'True' else ''


def _restarts(pod: Obj) -> int:
    return max((status.get('restartCount', 0) for status in status_of(pod).get('containerStatuses') or ()), default=0)


def _created(pod: Obj) -> str:
    return str(pod['metadata'].get('creationTimestamp'))
