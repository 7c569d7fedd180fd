"""Whether a container is restarted: by its rules, its own policy, or its pod's. And how often that has happened.

Source: pkg/api/v1/pod/util.go.
"""

from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.podresources import long_running

RESTART_ALL = 'RestartAllContainers'


def restart_policy(spec: Obj, container: Obj) -> str:
    return str(container.get('restartPolicy') or spec.get('restartPolicy') or 'Always')


def rule_action(container: Obj, exit_code: int) -> str:
    """The action of the container's first rule that matches the exit code; empty if none does."""
    for rule in container.get('restartPolicyRules') or ():
        codes = rule.get('exitCodes') or {}
        if codes.get('operator') == ('In' if exit_code in (codes.get('values') or ()) else 'NotIn'):
            return str(rule.get('action', ''))
    return ''


def should_restart(spec: Obj, container: Obj, exit_code: int) -> bool:
    policy = restart_policy(spec, container)
    return policy == 'Always' or (policy == 'OnFailure' and exit_code != 0) or bool(rule_action(container, exit_code))


def can_restart_all(spec: Obj) -> bool:
    """Whether a container has a rule that restarts all containers of the pod."""
    for kind in ('initContainers', 'containers'):  # loops are quicker than `any`, and the scheduler asks for each pod
        for container in spec.get(kind) or ():
            for rule in container.get('restartPolicyRules') or ():
                if rule.get('action') == RESTART_ALL:
                    return True
    return False


def sidecar_statuses(pod: Obj) -> list[Obj]:
    names = {c.get('name') for c in long_running(spec_of(pod))}
    return [s for s in status_of(pod).get('initContainerStatuses') or () if s.get('name') in names]


def most_restarts(pod: Obj) -> list[int]:
    """The most restarts of a main container, and of a sidecar."""
    kinds = status_of(pod).get('containerStatuses') or (), sidecar_statuses(pod)
    return [max((int(status.get('restartCount') or 0) for status in statuses), default=0) for statuses in kinds]
