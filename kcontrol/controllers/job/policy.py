"""podFailurePolicy and successPolicy: what a pod's end means for its Job. Pure.

Source: pkg/controller/job/pod_failure_policy.go, success_policy.go.
"""

from bisect import bisect_left
from typing import Literal

from kcontrol.controllers.job.indexes import spans
from kcore.meta.objects import Obj, key_of, spec_of, status_of

Action = Literal['Count', 'Ignore', 'FailJob', 'FailIndex']
ACTIONS: dict[str, Action] = {'Ignore': 'Ignore', 'FailJob': 'FailJob', 'FailIndex': 'FailIndex'}


def action_of(job: Obj, pod: Obj) -> tuple[Action, str]:
    """The action of the first podFailurePolicy rule that matches a pod, and the message for the Job's condition."""
    policy = spec_of(job).get('podFailurePolicy') or {}
    for number, rule in enumerate(policy.get('rules') or ()):
        message = _exit_code_match(rule, pod, number) or _condition_match(rule, pod, number)
        if message:
            return ACTIONS.get(str(rule.get('action')), 'Count'), message
    return 'Count', ''


def _exit_code_match(rule: Obj, pod: Obj, number: int) -> str:
    wanted = rule.get('onExitCodes')
    if not wanted:
        return ''
    status = status_of(pod)
    for container in [*(status.get('containerStatuses') or ()), *(status.get('initContainerStatuses') or ())]:
        ended = (container.get('state') or {}).get('terminated')
        if not ended or not ended.get('exitCode'):
            continue
        if wanted.get('containerName') not in (None, container.get('name')):
            continue
        if (ended['exitCode'] in (wanted.get('values') or ())) == (wanted.get('operator') == 'In'):
            return (
                f'Container {container.get("name")} for pod {key_of(pod)} failed with exit code {ended["exitCode"]} '
                f'matching {rule.get("action")} rule at index {number}'
            )
    return ''


def _condition_match(rule: Obj, pod: Obj, number: int) -> str:
    patterns = {(p.get('type'), p.get('status') or 'True') for p in rule.get('onPodConditions') or ()}
    for held in status_of(pod).get('conditions') or ():
        if (held.get('type'), held.get('status')) in patterns:
            return (
                f'Pod {key_of(pod)} has condition {held.get("type")} matching {rule.get("action")} rule '
                f'at index {number}'
            )
    return ''


def success_rule(job: Obj, completed: set[int]) -> str:
    """The message of the first success rule that the completed indexes satisfy, '' when none is."""
    policy = spec_of(job).get('successPolicy') or {}
    done = sorted(completed) if policy else []
    for number, rule in enumerate(policy.get('rules') or ()):
        wanted = rule.get('succeededIndexes')
        count = rule.get('succeededCount')
        ranges = [*spans(wanted)]
        among = sum(bisect_left(done, r.stop) - bisect_left(done, r.start) for r in ranges) if wanted else len(done)
        enough = among >= int(count) if count is not None else wanted is not None and among == sum(map(len, ranges))
        if enough:
            return f'Matched rules at index {number}'
    return ''
