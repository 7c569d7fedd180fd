"""Computes the subsets of Endpoints from a Service and its pods.

Pure. Source: pkg/controller/endpoint/endpoints_controller.go.
"""

import math
from collections.abc import Iterable, Iterator
from typing import Any

from kcore.ip import Family
from kcore.meta.addresses import pod_ip, service_families
from kcore.meta.objects import (
    Obj,
    deleting,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    name_of,
    namespace_of,
    spec_of,
    uid_of,
)
from kcore.meta.podresources import long_running
from kcore.steps import Steps

ENDPOINT_ROWS = 12
"""The cost of describing one pod as an endpoint, in the unit of `kcore.steps`."""
CAPACITY = 1_000
"""The most addresses of one Endpoints object. Further ones are cut off, and the object says so."""
OVER_CAPACITY = 'endpoints.kubernetes.io/over-capacity'
MANAGED_LABEL = 'endpoints.kubernetes.io/managed-by'
MANAGER = 'endpoint-controller'
_FIELDS = ('addresses', 'notReadyAddresses')

Port = tuple[str, int, str, str]
"""A port of Endpoints, as its name, number, protocol and appProtocol."""


def eligible(pod: Obj, service: Obj) -> bool:
    """Whether the pod may take traffic, now or later."""
    if is_pod_finished(pod):
        return False
    return not deleting(pod) or publishes_unready(service)


def publishes_unready(service: Obj) -> bool:
    return bool(spec_of(service).get('publishNotReadyAddresses'))


def by_ports(service: Obj, pods: Iterable[Obj]) -> dict[tuple[Port, ...], list[Obj]]:
    """The pods, grouped by what the Service's ports resolve to on them. A port name that a pod lacks is left out."""
    declared = spec_of(service).get('ports') or ()
    names = {port['targetPort'] for port in declared if isinstance(port.get('targetPort'), str)}
    alike: dict[frozenset[tuple[tuple[str, str], int]], list[Obj]] = {}
    for pod in pods:
        numbers: dict[tuple[str, str], int] = {}
        for port in (p for c in (long_running(spec_of(pod)) if names else ()) for p in c.get('ports') or ()):
            if port.get('name') in names:
                numbers.setdefault((port['name'], _protocol(port)), int(port['containerPort']))
        alike.setdefault(frozenset(numbers.items()), []).append(pod)
    found: dict[tuple[Port, ...], list[Obj]] = {}
    for named, members in alike.items():
        found.setdefault((*_ports(declared, dict(named)),), []).extend(members)
    return found


def _ports(declared: Iterable[Obj], named: dict[tuple[str, str], int]) -> Iterator[Port]:
    for port in declared:
        target = port.get('targetPort') or port['port']
        number = target if isinstance(target, int) else named.get((target, _protocol(port)))
        if number is not None:
            yield str(port.get('name') or ''), number, _protocol(port), str(port.get('appProtocol') or '')


def _protocol(port: Obj) -> str:
    return str(port.get('protocol') or 'TCP')


def address_of(pod: Obj, service: Obj, family: Family) -> Obj:
    address: Obj = {
        'ip': pod_ip(pod, family),
        'nodeName': spec_of(pod).get('nodeName'),
        'targetRef': {'kind': 'Pod', 'namespace': namespace_of(pod), 'name': name_of(pod), 'uid': uid_of(pod)},
    }
    hostname = hostname_of(pod, service)
    if hostname:
        address['hostname'] = hostname
    return {k: v for k, v in address.items() if v}


def hostname_of(pod: Obj, service: Obj) -> str:
    """The pod's DNS name under a headless service that is its subdomain."""
    spec = spec_of(pod)
    if spec.get('hostname') and spec.get('subdomain') == name_of(service):
        return str(spec['hostname'])
    return ''


def subsets(service: Obj, pods: Iterable[Obj]) -> Steps[tuple[list[Obj], bool]]:
    """The Service's subsets in canonical order, and whether addresses were cut off.

    Source: pkg/api/v1/endpoints/util.go.
    """
    family = service_families(service)[0]
    fit = [pod for pod in pods if pod_ip(pod, family) and eligible(pod, service)]
    found = []
    for ports, members in _groups(service, fit):
        if members:
            subset = yield from _subset(service, family, ports, members)
            found.append(subset)
    truncated = _cut(found)
    return [s for s in found if s.keys() & {*_FIELDS}], truncated


def _groups(service: Obj, pods: list[Obj]) -> list[tuple[list[Port], list[Obj]]]:
    """Each group of ports that the same pods offer, with those pods.

    A Service without ports has one group of all pods.
    """
    if not spec_of(service).get('ports'):
        return [([], pods)]
    groups = [*by_ports(service, pods).items()]
    offered: dict[Port, list[int]] = {}
    for number, (ports, _) in enumerate(groups):
        for port in ports:
            offered.setdefault(port, []).append(number)
    shared: dict[tuple[int, ...], list[Port]] = {}
    for port, numbers in sorted(offered.items()):
        shared.setdefault(tuple(numbers), []).append(port)
    return [(ports, [pod for n in numbers for pod in groups[n][1]]) for numbers, ports in shared.items()]


def _subset(service: Obj, family: Family, ports: list[Port], pods: list[Obj]) -> Steps[Obj]:
    subset: Obj = {}
    # Pods of a node's own network share its address: only the uid tells their order.
    for pod in sorted(pods, key=lambda p: (pod_ip(p, family), uid_of(p))):
        field = 'addresses' if is_pod_ready(pod) or publishes_unready(service) else 'notReadyAddresses'
        subset.setdefault(field, []).append(address_of(pod, service, family))
        yield ENDPOINT_ROWS
    return subset | ({'ports': [_port(p) for p in ports]} if ports else {})


def _cut(found: list[Obj]) -> bool:
    """Truncate the subsets to the capacity, each by its share. Ready addresses go only when no others are left."""
    ready, waiting = (sum(len(s.get(field, ())) for s in found) for field in _FIELDS)
    if ready + waiting <= CAPACITY:
        return False
    few = ready <= CAPACITY
    field, total, room = ('notReadyAddresses', waiting, CAPACITY - ready) if few else ('addresses', ready, CAPACITY)
    left = room
    for subset in found:
        held = subset.pop(field, [])
        kept = held[: min(left, math.ceil(len(held) * room / total))]
        left -= len(kept)
        if not few:
            subset.pop('notReadyAddresses', None)
        if kept:
            subset[field] = kept
    return True


def _port(port: Port) -> Obj:
    name, number, protocol, app = port
    full: dict[str, Any] = {'name': name, 'port': number, 'protocol': protocol, 'appProtocol': app}
    return {k: v for k, v in full.items() if v != ''}


def ours(endpoints: Obj) -> bool:
    """Whether this controller manages the Endpoints object."""
    return labels_of(endpoints).get(MANAGED_LABEL) == MANAGER


def plan(service: Obj, pods: Iterable[Obj]) -> Steps[Obj]:
    """The Endpoints object as it should be."""
    found, truncated = yield from subsets(service, pods)
    annotations = {OVER_CAPACITY: 'truncated'} if truncated else {}
    labels = {**labels_of(service), MANAGED_LABEL: MANAGER}
    if spec_of(service).get('clusterIP') == 'None':
        labels['service.kubernetes.io/headless'] = ''
    meta: Obj = {'name': name_of(service), 'namespace': namespace_of(service)}
    meta['labels'] = labels
    meta |= {'annotations': annotations} if annotations else {}
    return {'apiVersion': 'v1', 'kind': 'Endpoints', 'metadata': meta, 'subsets': found}
