"""A container's own restart policy and rules. Source: pkg/apis/core/validation/validation.go, pkg/api/v1/pod."""

from __future__ import annotations

from kapi.kinds.field import Field
from kapi.kinds.rules import DECLARATIVE
from kcore.meta.objects import Obj

RULES_MAX, EXIT_CODES_MAX = 20, 255
_RESTART_ALL = 'RestartAllContainers'


def check_restarts(container: Field, *, init: bool) -> None:
    if not container.present('restartPolicy', 'restartPolicyRules'):
        return
    policy, rules = container['restartPolicy'], container['restartPolicyRules']
    if not container.gates.is_open('containers have restart policies'):
        if init:
            policy.one_of('Always')
        else:
            policy.forbid('may not be set for non-init containers')
        return
    restarts_all = container.gates.is_open('RestartAllContainersOnContainerExits')
    if init and policy.value == 'Always' and not restarts_all:
        rules.forbid('restartPolicyRules are not allowed for init containers with restart policy Always')
        return
    if not policy.given:
        policy.required('must specify restartPolicy when restart rules are used')
    policy.one_of('Always', 'Never', 'OnFailure')
    _at_most(rules, RULES_MAX)
    for rule in rules:
        rule['action'].exactly('Restart', *((_RESTART_ALL,) if restarts_all else ()))
        if (codes := rule['exitCodes']).given:
            codes['operator'].exactly('In', 'NotIn')
            _at_most(codes['values'], EXIT_CODES_MAX)
        else:
            codes.required('must be specified')


def _at_most(items: Field, limit: int) -> None:
    if items.gates.is_open(DECLARATIVE):
        items.max_items(limit)
    elif len(items) > limit:
        items.too_long(limit)


def may_restart_all(spec: Obj) -> bool:
    containers = (*(spec.get('initContainers') or ()), *(spec.get('containers') or ()))
    return any(rule.get('action') == _RESTART_ALL for c in containers for rule in c.get('restartPolicyRules') or ())


def is_restarted(container: Obj, pod_policy: str, exit_code: int) -> bool:
    """Whether a container that has ended runs again: by a rule, by its own policy, or else by the pod's."""
    for rule in container.get('restartPolicyRules') or ():
        codes = rule.get('exitCodes') or {}
        if (exit_code in (codes.get('values') or ())) == (codes.get('operator') == 'In'):
            return True
    policy = container.get('restartPolicy') or pod_policy
    return policy == 'Always' or (policy == 'OnFailure' and exit_code != 0)
