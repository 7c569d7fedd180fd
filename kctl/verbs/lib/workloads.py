"""The pods that `TYPE/NAME` stands for in `logs`, `exec` and `port-forward`."""

from __future__ import annotations

from kclient.blocking.errors import CommandError
from kcore.meta import selectors
from kcore.meta.objects import Obj, controller_of, name_of, spec_of, status_of
from kctl.verbs.lib.session import Session

JOB_NAME = 'job-name'
"""The label that the pods of a Job have in every release of Kubernetes."""


def pods_of(session: Session, obj: Obj, label: str) -> list[Obj]:
    """The pods of a workload, the most useful one first. A CronJob has those of its newest Job. Raises CommandError."""
    if obj['kind'] != 'CronJob':
        selector = selector_of(obj, label)
    elif jobs := jobs_of(session, obj):
        selector = f'{JOB_NAME}={jobs[-1]}'
    else:
        raise CommandError(f'no jobs found for {label}')
    found = session.items(session.catalog.find('pods'), labels=selector)
    if not found:
        raise CommandError(f'no pods found for {label}')
    return sorted(found, key=_preference)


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


def _preference(pod: Obj) -> tuple[bool, bool, str]:
    """The sort key that puts running pods first, and of those the one that has run longest."""
    status = status_of(pod)
    ready = any(c.get('type') == 'Ready' and c.get('status') == 'True' for c in status.get('conditions') or ())
    return status.get('phase') != 'Running', not ready, status.get('startTime') or '~'
