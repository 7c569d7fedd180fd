"""What one object uses of a ResourceQuota, by the names that a quota limits, and which objects a quota counts. Pure.

A resource is named as quotas name it: `pods`, `jobs.batch`. Source: pkg/quota/v1/evaluator/core.
"""

from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any

import orjson

from kcore.meta.devices import CLASS_PREFIX, EXTENDED_CLAIM, RESOURCECLAIMS, RESULTS_MAX, extended_claim_name
from kcore.meta.objects import (
    Obj,
    annotations_of,
    controller_of,
    get_path,
    is_pod_finished,
    name_of,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.podresources import exactly, pod_total

Amounts = dict[str, Decimal]
PENDING_ANNOTATION = 'quota.kubeling.dev/pending'
"""The annotation in which admission keeps its reservations."""
ONE = Decimal(1)
STORAGE_CLASS = '.storageclass.storage.k8s.io/'
DEVICE_CLASS = '.deviceclass.resource.k8s.io/devices'
DEVICE_CLAIMS = RESOURCECLAIMS.qualified
_LEGACY_CLASS = 'volume.beta.kubernetes.io/storage-class'
PLAIN = frozenset(
    ('configmaps', 'secrets', 'services', 'replicationcontrollers', 'resourcequotas', 'persistentvolumeclaims')
)
"""Resources that a quota can also limit by their bare name. Pods are limited so too, until they finish."""
_STANDARD = frozenset({'cpu', 'memory', 'ephemeral-storage'})


class ExtendedDevices:
    """Counts the devices of a namespace's claims as the extended resources that their classes stand for."""

    def __init__(self, classes: Iterable[Obj], claims: Iterable[Obj], pod: Callable[[str], Obj | None]) -> None:
        """pod: finds a pod of the namespace by its name."""
        self._names = {name_of(one): spec_of(one).get('extendedResourceName') for one in classes}
        self._pod = pod
        self._oldest: dict[str, str] = {}
        """The name of the first claim that says it serves a pod's extended resources, by the pod's uid."""
        for claim in sorted(claims, key=lambda one: (one['metadata']['creationTimestamp'], name_of(one))):
            owner = _served_pod(claim)
            if owner:
                self._oldest.setdefault(owner['uid'], name_of(claim))

    def usage(self, claim: Obj, by_class: Amounts) -> Amounts:
        """The extended resources that a claim uses. Devices that its pod requests in `resources` count with the pod."""
        counted = self._counted_with_pod(claim)
        used = dict[str, Decimal]()
        for name, count in by_class.items():
            for resource in filter(None, (CLASS_PREFIX + name, self._names.get(name))):
                used[f'requests.{resource}'] = used.get(f'requests.{resource}', Decimal(0)) + count
        return {name: max(count - counted.get(name, 0), Decimal(0)) for name, count in used.items()}

    def _counted_with_pod(self, claim: Obj) -> Amounts:
        """The usage already counted for the pod that a claim serves.

        Any user can annotate claims, so only one per pod counts.
        """
        owner = _served_pod(claim)
        if owner is None:
            return {}
        pod = self._pod(owner['name'])
        if pod is None or uid_of(pod) != owner['uid']:
            return {}
        believed = extended_claim_name(pod) or self._oldest.get(owner['uid'], name_of(claim))
        return _pod(pod) if believed == name_of(claim) else {}


def _served_pod(claim: Obj) -> Obj | None:
    return controller_of(claim) if annotations_of(claim).get(EXTENDED_CLAIM) == 'true' else None


def limits_extended(hard: Iterable[str]) -> bool:
    """Whether a quota limits an extended resource, which claims may count for besides pods."""
    return any(name.startswith('requests.') and '/' in name for name in hard)


def usage_of(resource: str, obj: Obj, extended: ExtendedDevices | None = None) -> Amounts:
    """Every quota resource that `obj` counts for. Raises QuantityError."""
    used: Amounts = {f'count/{resource}': ONE}
    if resource in PLAIN:
        used[resource] = ONE
    match resource:
        case 'pods':
            used |= _pod(obj)
        case 'services':
            used |= _service(obj)
        case 'persistentvolumeclaims':
            used |= _claim(obj)
        case 'resourceclaims.resource.k8s.io':
            by_class = sum_up(map(_devices, get_path(obj, 'spec.devices.requests') or ()))
            used |= {name + DEVICE_CLASS: count for name, count in by_class.items()}
            used |= extended.usage(obj, by_class) if extended else {}
    return used


def _devices(request: Obj) -> Amounts:
    """The most devices that a request can get, by class."""
    most: Amounts = {}
    for choice in request.get('firstAvailable') or (request['exactly'],):
        name = choice['deviceClassName']
        count = choice.get('count') or RESULTS_MAX
        most[name] = max(most.get(name, Decimal(0)), Decimal(count))
    return most


def _service(obj: Obj) -> Amounts:
    spec = spec_of(obj)
    ports = spec.get('ports') or ()
    kind = spec.get('type')
    if kind == 'NodePort':
        return {'services.nodeports': Decimal(len(ports))}
    if kind == 'LoadBalancer':
        wants = spec.get('allocateLoadBalancerNodePorts', True) is not False
        taken = len(ports) if wants else sum(1 for p in ports if p.get('nodePort'))
        return {'services.loadbalancers': ONE, 'services.nodeports': Decimal(taken)}
    return {}


def _claim(obj: Obj) -> Amounts:
    """A claim's quota usage. The size that it may have grown to counts, even if its spec asks for less again."""
    spec = spec_of(obj)
    status = status_of(obj)
    asked = exactly((spec.get('resources') or {}).get('requests')).get('storage', Decimal(0))
    amount = max(asked, exactly(status.get('allocatedResources')).get('storage', Decimal(0)))
    used = {'requests.storage': amount}
    named = ((obj.get('metadata') or {}).get('annotations') or {}).get(_LEGACY_CLASS) or spec.get('storageClassName')
    if named:
        used[f'{named}{STORAGE_CLASS}persistentvolumeclaims'] = ONE
        used[f'{named}{STORAGE_CLASS}requests.storage'] = amount
    return used


def _pod(obj: Obj) -> Amounts:
    """A pod's quota usage. A finished pod counts only as an object."""
    if is_pod_finished(obj):
        return {}
    spec = spec_of(obj)
    used: Amounts = {'pods': ONE}
    for name, amount in pod_total(spec, 'requests', exactly).items():
        used[f'requests.{name}'] = amount
        if name in _STANDARD or name.startswith('hugepages-'):
            used[name] = amount
    for name, amount in pod_total(spec, 'limits', exactly).items():
        if name in _STANDARD:
            used[f'limits.{name}'] = amount
    return used


def pending_of(quota: Obj) -> list[list[Any]]:
    """[key, revision, deadline, amounts] of each reservation under way."""
    text = (quota['metadata'].get('annotations') or {}).get(PENDING_ANNOTATION)
    if not text:
        return []
    try:
        found = orjson.loads(text)
        return [p for p in found if isinstance(p, list) and [*map(type, p)] == [str, int, float, dict]]
    except ValueError, TypeError:
        return []


def sum_up(parts: Iterable[Amounts]) -> Amounts:
    total: Amounts = {}
    for part in parts:
        for name, amount in part.items():
            total[name] = total.get(name, Decimal(0)) + amount
    return total


def in_scope(quota: Obj, resource: str, obj: Obj) -> bool:
    """Whether the quota's scopes select the object: VolumeAttributesClass is about claims, all others about pods."""
    spec = spec_of(quota)
    wanted = [{'scopeName': s, 'operator': 'Exists'} for s in spec.get('scopes') or ()]
    wanted += (spec.get('scopeSelector') or {}).get('matchExpressions') or []
    if not wanted:
        return True
    if resource == 'persistentvolumeclaims':
        classes = attributes_classes(obj)
        return all(w['scopeName'] == 'VolumeAttributesClass' and _selects(w, classes) for w in wanted)
    return resource == 'pods' and all(_matches(w, obj) for w in wanted)


def attributes_classes(claim: Obj) -> set[str]:
    """The VolumeAttributesClasses of a claim or volume: the requested, the current, and a modification's target."""
    spec = spec_of(claim)
    status = status_of(claim)
    modifying = (status.get('modifyVolumeStatus') or {}).get('targetVolumeAttributesClassName')
    named = (spec.get('volumeAttributesClassName'), status.get('currentVolumeAttributesClassName'), modifying)
    return {n for n in named if n}


def _matches(wanted: Obj, pod: Obj) -> bool:
    spec = spec_of(pod)
    match wanted['scopeName']:
        case 'Terminating':
            return (spec.get('activeDeadlineSeconds') or -1) >= 0
        case 'NotTerminating':
            return spec.get('activeDeadlineSeconds') is None
        case 'BestEffort':
            return _is_best_effort(pod)
        case 'NotBestEffort':
            return not _is_best_effort(pod)
        case 'PriorityClass':
            name = spec.get('priorityClassName')
            return _selects(wanted, {name} if name else set())
        case 'CrossNamespacePodAffinity':
            return _crosses(spec)
    return False


def _is_best_effort(pod: Obj) -> bool:
    """The class in the status decides. The request that created the pod may have set it."""
    stated = status_of(pod).get('qosClass')
    return stated == 'BestEffort' if stated else best_effort(spec_of(pod))


def best_effort(spec: Obj) -> bool:
    """Whether a pod spec requests or limits no cpu or memory. Zeros do not count. Raises QuantityError."""
    containers = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    return not any(
        name in {'cpu', 'memory'} and amount > 0
        for c in ([spec] if spec.get('resources') else containers)
        for side in ('requests', 'limits')
        for name, amount in exactly((c.get('resources') or {}).get(side)).items()
    )


def _selects(wanted: Obj, names: set[str]) -> bool:
    values = wanted.get('values') or ()
    match wanted.get('operator'):
        case 'In':
            return not names.isdisjoint(values)
        case 'NotIn':
            return names.isdisjoint(values)
        case 'DoesNotExist':
            return not names
    return bool(names)


def _crosses(spec: Obj) -> bool:
    affinity = spec.get('affinity') or {}
    for field in ('podAffinity', 'podAntiAffinity'):
        part = affinity.get(field) or {}
        terms = list(part.get('requiredDuringSchedulingIgnoredDuringExecution') or ())
        preferred = part.get('preferredDuringSchedulingIgnoredDuringExecution') or ()
        terms += [t.get('podAffinityTerm') or {} for t in preferred]
        if any(t.get('namespaces') or t.get('namespaceSelector') is not None for t in terms):
            return True
    return False
