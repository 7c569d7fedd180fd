"""Which pods a drain removes, which it leaves, and which stop it.

Source: kubectl pkg/drain/filters.go. The order of the checks is kubectl's, and decides about a pod that meets several.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Literal

from kclient.errors import ApiError
from kcontrol.kinds import DAEMONSETS
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.times import parse_time
from kctl.verbs.lib.targets import Options

if TYPE_CHECKING:
    from kclient.blocking.http import Http

MIRROR = 'kubernetes.io/config.mirror'
Verdict = tuple[Literal['remove', 'leave', 'refuse'], str]
"""What happens to a pod, and the reason if the user is told one."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The pods to remove. Each warning and refusal is a reason, followed by its pods."""

    leaving: list[Obj]
    warnings: list[str]
    refusals: list[str]


def choose(http: Http, pods: Iterable[Obj], options: Options, now: datetime) -> Choice:
    choice = Choice([], [], [])
    names: dict[Verdict, list[str]] = defaultdict(list)
    for pod in pods:
        if is_overdue(pod, options['overdue_s'], now):
            continue
        action, reason = _verdict(http, pod, options)
        if action == 'remove':
            choice.leaving.append(pod)
        if reason:
            names[action, reason].append(full_name(pod))
    for (action, reason), some in names.items():
        (choice.refusals if action == 'refuse' else choice.warnings).append(f'{reason}: {", ".join(some)}')
    return choice


def full_name(pod: Obj) -> str:
    return f'{pod["metadata"]["namespace"]}/{pod["metadata"]["name"]}'


def is_overdue(pod: Obj, limit_s: int, now: datetime) -> bool:
    """Whether a deleted pod should have ended more than `limit_s` ago. Without a positive limit, none is overdue."""
    due = pod['metadata'].get('deletionTimestamp')
    return bool(due) and 0 < limit_s < int((now - parse_time(due)).total_seconds())


def _verdict(http: Http, pod: Obj, options: Options) -> Verdict:
    meta = pod['metadata']
    has_ended = status_of(pod).get('phase') in ('Succeeded', 'Failed')
    controller = next((owner for owner in meta.get('ownerReferences') or () if owner.get('controller')), None)
    if controller and not has_ended and (controller['apiVersion'], controller['kind']) == ('apps/v1', 'DaemonSet'):
        try:
            http.get(DAEMONSETS.object_path(meta['namespace'], controller['name']))
        except ApiError as e:
            if not (e.code == 404 and options['force']):
                return 'refuse', str(e)
        else:
            if options['ignore_daemonsets']:
                return 'leave', 'ignoring DaemonSet-managed Pods'
            return 'refuse', 'DaemonSet-managed Pods (use --ignore-daemonsets to ignore)'
    if MIRROR in (meta.get('annotations') or {}):
        return 'leave', ''
    if has_ended:
        return 'remove', ''
    has_local_data = any(volume.get('emptyDir') is not None for volume in spec_of(pod).get('volumes') or ())
    if has_local_data and not options['delete_emptydir_data']:
        return 'refuse', 'Pods with local storage (use --delete-emptydir-data to override)'
    if controller:
        return 'remove', ''
    if options['force']:
        return 'remove', 'deleting Pods that declare no controller'
    return 'refuse', 'Pods that declare no controller (use --force to override)'
