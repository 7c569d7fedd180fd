"""A container's own restart policy and rules. Source: pkg/apis/core/validation/validation.go."""

from kapi.kinds.field import Field
from kcore.features import ungated
from kcore.meta.restarts import RESTART_ALL

RULES_MAX = 20
EXIT_CODES_MAX = 255


def check_restarts(container: Field, *, init: bool) -> None:
    if not container.present('restartPolicy', 'restartPolicyRules'):
        return
    policy = container['restartPolicy']
    rules = container['restartPolicyRules']
    if not container.gates.is_enabled(ungated.CONTAINER_RESTART_POLICIES):
        if init:
            policy.one_of('Always')
        else:
            policy.forbid('may not be set for non-init containers')
        return
    restarts_all = container.gates.is_enabled('RestartAllContainersOnContainerExits')
    if init and policy.value == 'Always' and not restarts_all:
        rules.forbid('restartPolicyRules are not allowed for init containers with restart policy Always')
        return
    if not policy.given:
        policy.required('must specify restartPolicy when restart rules are used')
        if init:
            return
    policy.one_of('Always', 'Never', 'OnFailure')
    _at_most(rules, RULES_MAX)
    for rule in rules:
        rule['action'].exactly('Restart', *((RESTART_ALL,) if restarts_all else ()))
        codes = rule['exitCodes']
        if codes.given:
            codes['operator'].exactly('In', 'NotIn')
            _at_most(codes['values'], EXIT_CODES_MAX)
        else:
            codes.required('must be specified')


def _at_most(items: Field, limit: int) -> None:
    if items.gates.is_enabled(ungated.DECLARATIVE_ERRORS):
        items.max_items(limit)
    elif len(items) > limit:
        items.too_long(limit)
