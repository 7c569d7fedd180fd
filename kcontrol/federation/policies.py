"""Which policies apply to an object and to a member. Pure.

Source of the order: Karmada, pkg/apis/policy/v1alpha1/propagation_types.go (Priority).
"""

from collections.abc import Iterable

from kcontrol.federation.model import kind_of
from kcore.contracts.federation import GROUP, HUB_LABEL, NAMESPACE
from kcore.meta.objects import Obj, controller_of, labels_of, name_of, namespace_of
from kcore.meta.selectors import SelectorError, from_label_selector

LOCAL_KINDS = frozenset({'Pod', 'Node', 'Event', 'Event.events.k8s.io'})
LOCAL_OBJECTS = frozenset({('ServiceAccount', 'default'), ('ConfigMap', 'kube-root-ca.crt'), ('Service', 'kubernetes')})
LOCAL_NAMESPACES = frozenset({'kube-system', 'kube-public', 'kube-node-lease', NAMESPACE})
CONFINING = frozenset(
    {
        'Role.rbac.authorization.k8s.io',
        'RoleBinding.rbac.authorization.k8s.io',
        'ResourceQuota',
        'LimitRange',
        'Endpoints',
        'EndpointSlice.discovery.k8s.io',
    }
)
"""Kinds that a namespace's users may not write freely. Its policies must not write them with the hub's rights."""


def is_local(obj: Obj) -> bool:
    """Whether the object belongs to the hub itself, and is never propagated."""
    kind = kind_of(obj)
    return (
        kind in LOCAL_KINDS
        or kind.endswith(GROUP)
        or (kind, name_of(obj)) in LOCAL_OBJECTS
        or (name_of(obj) if kind == 'Namespace' else namespace_of(obj)) in LOCAL_NAMESPACES
        or obj.get('type') == 'kubernetes.io/service-account-token'
        or HUB_LABEL in labels_of(obj)
        or controller_of(obj) is not None
    )


def precision(policy: Obj, obj: Obj) -> int:
    """How precisely a policy selects an object: 3 by name, 2 by labels, 1 by kind, 0 not at all."""
    return max((_precision(s, obj) for s in policy['spec'].get('resourceSelectors') or ()), default=0)


def _precision(selector: Obj, obj: Obj) -> int:
    if kind_of(selector) != kind_of(obj) or selector.get('namespace') not in {None, '', namespace_of(obj)}:
        return 0
    if selector.get('name'):
        return 3 if selector['name'] == name_of(obj) else 0
    return 2 * _has_labels(selector, obj) if 'labelSelector' in selector else 1


def _has_labels(holder: Obj, obj: Obj) -> bool:
    try:
        return from_label_selector(holder.get('labelSelector', {})).matches(labels_of(obj))
    except SelectorError:  # `faults` reports it
        return False


def faults(spec: object) -> Iterable[str]:
    """The errors in a policy's label selectors."""
    if isinstance(spec, dict):
        try:
            from_label_selector(spec.get('labelSelector'))
        except SelectorError as e:
            yield f'a labelSelector matches nothing: {e}'
        yield from faults([value for key, value in spec.items() if key not in {'labelSelector', 'overriders'}])
    elif isinstance(spec, list):
        for item in spec:
            yield from faults(item)


def winner(policies: Iterable[Obj], obj: Obj) -> Obj | None:
    """The policy that governs an object, among those of its namespace and of the cluster; None if none selects it."""
    first = kind_of(obj) in CONFINING  # whether the cluster's come first
    return min(
        (policy for policy in policies if precision(policy, obj)),
        key=lambda p: (bool(namespace_of(p)) == first, -p['spec'].get('priority', 0), -precision(p, obj), name_of(p)),
        default=None,
    )


def overriders(policies: Iterable[Obj], obj: Obj, member: Obj) -> Iterable[tuple[str, Obj]]:
    """Policy name and overriders of each rule that applies. The most specific comes last."""
    for policy in sorted(policies, key=lambda p: (bool(namespace_of(p)), precision(p, obj), name_of(p))):
        if namespace_of(policy) and kind_of(obj) in CONFINING:
            continue
        if precision(policy, obj) or not policy['spec'].get('resourceSelectors'):
            for rule in policy['spec']['overrideRules']:
                if admits(rule.get('targetCluster', {}), member):
                    yield name_of(policy), rule['overriders']


def admits(affinity: Obj, member: Obj) -> bool:
    name = name_of(member)
    listed = name in (affinity.get('clusterNames') or (name,)) and name not in affinity.get('exclude', ())
    return listed and _has_labels(affinity, member)
