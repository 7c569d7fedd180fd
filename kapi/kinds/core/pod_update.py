"""What an update may change in a pod's spec and status. Source: pkg/apis/core/validation/validation.go."""

from collections.abc import Callable

from kapi.kinds.compare import differences, without_fields
from kapi.kinds.core.pod_qos import qos_class
from kapi.kinds.field import IMMUTABLE, INT32_MAX, Field
from kapi.kinds.podspec.annotated import MIRROR_ANNOTATION
from kapi.kinds.podspec.claims import check_claim_statuses, check_device_health, check_extended_claim_status
from kapi.kinds.podspec.placement import REQUIRED
from kapi.kinds.rules import check_ip, check_one_per_family
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj, annotations_of
from kcore.meta.restarts import can_restart_all, should_restart

_UPDATABLE = (
    'pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,'
    '`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),'
    '`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)'
)
_NOT_NEGATIVE = 'must be a non-negative integer'
_UINT32_MAX = 2**32 - 1
TOLERATION_KEYS = ('key', 'operator', 'value', 'effect')


def check_spec_update(spec: Field) -> None:
    """Validate an update of a pod's spec.

    Images may change, the deadline may shrink, tolerations may be added and gates removed.
    """
    for containers in (spec['containers'], spec['initContainers']):
        if len(containers) != len(containers.stored):
            containers.forbidden('pod updates may not add or remove containers')
            return
    deadline = spec['activeDeadlineSeconds']
    tolerations = spec['tolerations']
    if deadline.old is not None:
        deadline.at_most(deadline.old, 'must be less than or equal to previous value')
        if not deadline.given:
            deadline.holding('null').invalid('must not update from a positive integer to nil value')
    if _identities(tolerations.stored) - _identities(tolerations):
        tolerations.forbidden('existing toleration can not be modified except its tolerationSeconds')
    gates = {gate.get('name') for gate in spec['schedulingGates'].stored}
    for gate in {gate.get('name'): gate for gate in spec['schedulingGates']}.values():
        if gate.get('name') not in gates:
            gate['name'].forbidden(f"only deletion is allowed, but found new scheduling gate '{gate.get('name')}'")
    if gates:
        _narrowed_placement(spec)
    changed = differences(_fixed(spec.old, gated=bool(gates)), _fixed(spec.value, gated=bool(gates)), 'spec')
    if changed:
        spec.forbidden(f'{_UPDATABLE}\nchanged: {", ".join(changed)}')


def _identities(tolerations: Field) -> set[tuple[str, ...]]:
    return {tuple(toleration[key].text for key in TOLERATION_KEYS) for toleration in tolerations}


def without_node_placement(spec: Obj) -> Obj:
    return without_fields(spec, 'nodeSelector') | {'affinity': without_fields(spec.get('affinity'), 'nodeAffinity')}


def _fixed(spec: Obj, *, gated: bool) -> Obj:
    fixed = without_fields(spec, 'activeDeadlineSeconds', 'tolerations', 'schedulingGates')
    for key in ('containers', 'initContainers'):
        fixed[key] = [without_fields(container, 'image') for container in fixed.get(key) or ()]
    return without_node_placement(fixed) if gated else fixed


def _narrowed_placement(spec: Field) -> None:
    """Validate the placement of a pod with scheduling gates: an update may only restrict it to fewer nodes."""
    selector = spec['nodeSelector']
    terms = spec['affinity']['nodeAffinity'][REQUIRED]['nodeSelectorTerms']
    if (selector.old or {}).items() - (selector.value or {}).items():
        selector.invalid('only additions to spec.nodeSelector are allowed (no mutations or deletions)')
    if not terms.old:
        return
    if len(terms) != len(terms.old):
        terms.invalid('no additions/deletions to non-empty NodeSelectorTerms list are allowed')
        return
    for term in terms:
        kept = all((term.get(key) or [])[: len(before)] == before for key, before in term.old.items())
        if not kept or (term and not term.old):
            term.invalid('only additions are allowed (no mutations or deletions)')


def check_ephemeral_update(pod: Field) -> None:
    """Validate a write through `pods/ephemeralcontainers`, which may only add containers."""
    if MIRROR_ANNOTATION in annotations_of(pod.old):
        pod.entry('').forbidden('static pods do not support ephemeral containers')
    containers = pod['spec']['ephemeralContainers']
    by_name = {container.get('name'): container.value for container in containers}
    for before in containers.old or ():
        name = before['name']
        if differences(before, by_name.get(name)):
            containers.forbidden(
                f'existing ephemeral containers "{name}" may not be {"changed" if name in by_name else "removed"}'
            )


def check_pod_status(status: Field) -> None:
    """Validate a pod's status. Nodes write it often, so only what changed is checked."""
    before = status.old or {}
    for key, value in (status.value or {}).items():
        if key in _STATUS_CHECKS and value != before.get(key):
            _STATUS_CHECKS[key](status[key])
    if status.get('hostIP') != before.get('hostIP') and status.get('hostIPs') == before.get('hostIPs'):
        _addresses(status['hostIPs'])


def _conditions(conditions: Field) -> None:
    for condition in conditions:
        if names.label_key(condition.get('type') or ''):
            condition['type'].named('Type').matches(names.label_key)
        if 'observedGeneration' in condition.value:
            condition['observedGeneration'].at_least(0, _NOT_NEGATIVE)


def _addresses(addresses: Field) -> None:
    for address in addresses:
        check_ip(address.holding(address.get('ip')))
        if (addresses.key, address.key) == ('hostIPs', 0) and address['ip'].text != addresses.parent['hostIP'].text:
            address['ip'].invalid('must be equal to `hostIP`')
    if len(addresses) > 1:
        check_one_per_family(addresses, [address['ip'].text for address in addresses])


def _containers(statuses: Field) -> None:
    _transitions(statuses)
    if [status for status in statuses.value if 'allocatedResourcesStatus' in status]:
        check_device_health(statuses)
    if not [status for status in statuses.value if 'user' in status]:
        return
    uid_max = _UINT32_MAX if statuses.gates.is_enabled(ungated.CONTAINER_UID_OF_32_BITS) else INT32_MAX
    for user in (status['user']['linux'] for status in statuses):
        if statuses.parent.parent['spec']['os'].get('name') == 'windows':
            user.forbid('cannot be set for a windows pod')
        user['uid'].between(0, uid_max)
        for number in (user['gid'], *user.each('supplementalGroups')):
            number.between(0, INT32_MAX)


def _transitions(statuses: Field) -> None:
    """Require that a terminated container which will not be restarted stays terminated."""
    if not [status for status in statuses.old or () if 'terminated' in status.get('state', ())]:
        return
    spec = statuses.parent.parent.get('spec')
    ephemeral = statuses.key == 'ephemeralContainerStatuses'
    if not ephemeral and can_restart_all(spec):
        return
    policy = 'Never' if ephemeral else spec.get('restartPolicy')
    containers = {
        container.get('name'): container for container in spec.get(statuses.key.replace('Statuses', 's')) or ()
    }
    must_exist = statuses.gates.is_enabled('ContainerRestartRules')
    alive = {status.get('name') for status in statuses if 'terminated' not in status['state']}
    for before in statuses.stored:
        name = before.get('name')
        end = before['state']['terminated']
        restarts = should_restart({'restartPolicy': policy}, containers.get(name, {}), end['exitCode'].number)
        if end.given and name in alive and (not restarts or (must_exist and name not in containers)):
            before['state'].forbidden('may not be transitioned to non-terminated state')


def _nominated_node(name: Field) -> None:
    name.optional()
    if (
        name
        and name.parent.parent['spec']['nodeName']
        and name.gates.is_enabled('ClearingNominatedNodeNameAfterBinding')
    ):
        name.forbidden('may not be set on pods that are already bound to a node')


def _qos_class(name: Field) -> None:
    if name.old or name.value != qos_class(name.parent.parent.value, name.gates):
        name.invalid(IMMUTABLE)


_STATUS_CHECKS: dict[str, Callable[[Field], None]] = {
    'conditions': _conditions,
    'containerStatuses': _containers,
    'ephemeralContainerStatuses': _containers,
    'extendedResourceClaimStatus': check_extended_claim_status,
    'hostIPs': _addresses,
    'initContainerStatuses': _containers,
    'nominatedNodeName': _nominated_node,
    'observedGeneration': lambda number: number.at_least(0, _NOT_NEGATIVE),
    'podIPs': _addresses,
    'qosClass': _qos_class,
    'resourceClaimStatuses': check_claim_statuses,
}
