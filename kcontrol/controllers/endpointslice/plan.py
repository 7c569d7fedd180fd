"""Plans the fewest writes that bring a Service's EndpointSlices up to date with its pods. Pure.

Endpoints stay in the slice where they are; new ones fill slices that change anyway, then those with room, then new
slices. Source: staging/src/k8s.io/endpointslice/reconciler.go. Differs: slices are not merged when they become sparse.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from kcontrol.controllers.endpoints.plan import ENDPOINT_ROWS, Port, by_ports, hostname_of, publishes_unready
from kcontrol.controllers.gc.graph import ORPHAN
from kcore.ip import IPV4, Family
from kcore.meta.addresses import pod_ip, service_families
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import (
    Obj,
    deleting,
    finalizers_of,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    name_of,
    namespace_of,
    owner_ref,
    spec_of,
    uid_of,
)
from kcore.steps import Steps

SLICE_MAX = 100
"""The most endpoints in one slice."""
SERVICE_LABEL = 'kubernetes.io/service-name'
MANAGED_LABEL = 'endpointslice.kubernetes.io/managed-by'
MANAGER = 'endpointslice-controller.k8s.io'


@dataclass(frozen=True, slots=True)
class SlicePlan:
    create: tuple[Obj, ...]
    update: tuple[tuple[Obj, Obj], ...]
    """The slices to change, each with its merge patch."""
    delete: tuple[Obj, ...]


def endpoint(pod: Obj, service: Obj, zone: str, family: Family = IPV4) -> Obj:
    ready = is_pod_ready(pod)
    ending = deleting(pod)
    found: Obj = {
        'addresses': [pod_ip(pod, family)],
        'conditions': {
            'ready': publishes_unready(service) or (ready and not ending),
            'serving': ready,
            'terminating': ending,
        },
        'targetRef': {'kind': 'Pod', 'namespace': namespace_of(pod), 'name': name_of(pod), 'uid': uid_of(pod)},
    }
    node = spec_of(pod).get('nodeName')
    optional = {
        'hints': _hints(service, zone, node) if found['conditions']['ready'] else None,
        'hostname': hostname_of(pod, service),
        'nodeName': node,
        'zone': zone,
    }
    return found | {k: v for k, v in optional.items() if v}


def _hints(service: Obj, zone: str, node: str | None) -> Obj:
    """The hints of a ready endpoint. Every traffic distribution prefers the zone, at least as its second choice."""
    distribution = spec_of(service).get('trafficDistribution')
    places = {'forZones': distribution and zone, 'forNodes': distribution == 'PreferSameNode' and node}
    return {key: [{'name': name}] for key, name in places.items() if name}


def is_owned(piece: Obj, service: Obj) -> bool:
    """Whether this very Service is one of the slice's owners. It need not be the controller."""
    return any(ref.get('uid') == uid_of(service) for ref in piece['metadata'].get('ownerReferences') or ())


def plan(service: Obj, pods: Iterable[Obj], slices: Iterable[Obj], zones: dict[str, str]) -> Steps[SlicePlan]:
    """Plan a Service's slices.

    `slices` are those whose labels name it and this controller, and `zones` maps node names to zones.
    One that the Service does not own is deleted, never reused: the garbage collector may be about to delete it.

    A Service that is being deleted gets no new slices, as in k8s.io/endpointslice (`finalize`).
    """
    running = [pod for pod in sorted(pods, key=name_of) if not is_pod_finished(pod)]
    by_type: dict[str, list[Obj]] = {}
    is_orphaning = deleting(service) and ORPHAN in finalizers_of(service)  # its slices are meant to stay
    unowned = []
    for piece in sorted(slices, key=name_of):
        if is_owned(piece, service):
            by_type.setdefault(piece.get('addressType', IPV4.name), []).append(piece)
        elif not is_orphaning:
            unowned.append(piece)
    parts = []
    for family in service_families(service):
        part = yield from _plan(service, family, running, by_type.pop(family.name, []), zones)
        parts.append(part)
    released = [piece for pieces in by_type.values() for piece in pieces]
    return SlicePlan(
        tuple(piece for part in parts for piece in part.create),
        tuple(change for part in parts for change in part.update),
        (*unowned, *released, *(piece for part in parts for piece in part.delete)),
    )


def _plan(service: Obj, family: Family, pods: list[Obj], slices: list[Obj], zones: dict[str, str]) -> Steps[SlicePlan]:
    """Plan the slices of one IP family."""
    addressed = (pod for pod in pods if pod_ip(pod, family))
    wanted: dict[tuple[Port, ...], dict[str, Obj]] = {}
    for ports, members in by_ports(service, addressed).items():
        endpoints = wanted[ports] = {}
        for pod in members:
            zone = zones.get(spec_of(pod).get('nodeName') or '', '')
            endpoints[uid_of(pod)] = endpoint(pod, service, zone, family)
            yield ENDPOINT_ROWS
    if not wanted:
        wanted = {(): {}}  # a service without pods still has one, empty, slice
    present: dict[tuple[Port, ...], list[Obj]] = {}
    for piece in slices:
        present.setdefault(_ports(piece), []).append(piece)
    create: list[Obj] = []
    update: list[tuple[Obj, Obj]] = []
    delete = [piece for ports, pieces in present.items() if ports not in wanted for piece in pieces]
    for ports, endpoints in wanted.items():
        group = _Group(service, family, ports, endpoints, present.get(ports, []))
        group.arrange()
        create += group.create
        update += group.update
        delete += group.delete
    while create and delete:  # a slice keeps its name when its ports change
        piece = delete.pop()
        update.append((piece, change_to(piece, create.pop())))
    return SlicePlan(() if deleting(service) else tuple(create), tuple(update), tuple(delete))


def change_to(held: Obj, wanted: Obj) -> Obj:
    """The merge patch that gives a slice the endpoints, ports and labels of another."""
    labels = {**dict.fromkeys(labels_of(held)), **labels_of(wanted)}
    return {'metadata': {'labels': labels}, 'endpoints': wanted['endpoints'], 'ports': wanted['ports']}


class _Group:
    """Slices and endpoints that share their ports."""

    def __init__(
        self, service: Obj, family: Family, ports: tuple[Port, ...], endpoints: dict[str, Obj], slices: list[Obj]
    ) -> None:
        self._service = service
        self._family = family
        self._ports = ports
        self._slices = slices
        self._left = dict(endpoints)
        self.create: list[Obj] = []
        self.update: list[tuple[Obj, Obj]] = []
        self.delete: list[Obj] = []

    def arrange(self) -> None:
        kept = [(piece, self._keep(piece)) for piece in self._slices]
        # Slices that must be written anyway are filled first, then the fullest: fewest writes.
        order = sorted(kept, key=lambda e: (e[1] == (e[0].get('endpoints') or []), -len(e[1])))
        for _, endpoints in order:
            self._fill(endpoints)
        while self._left:
            fresh: list[Obj] = []
            self._fill(fresh)
            self.create.append(self._slice(fresh))
        one_left = bool(self.create) or any(endpoints for _, endpoints in kept)
        for piece, endpoints in kept:
            if not endpoints and one_left:
                self.delete.append(piece)
                continue
            one_left = True
            self._rewrite(piece, endpoints)
        if not self._slices and not self.create:
            self.create.append(self._slice([]))

    def _keep(self, piece: Obj) -> list[Obj]:
        kept: list[Obj] = []
        for held in piece.get('endpoints') or ():
            fresh = self._left.pop(str((held.get('targetRef') or {}).get('uid') or ''), None)
            if fresh is not None:
                kept.append(fresh)
        return kept

    def _fill(self, endpoints: list[Obj]) -> None:
        while self._left and len(endpoints) < SLICE_MAX:
            uid = next(iter(self._left))
            endpoints.append(self._left.pop(uid))

    def _rewrite(self, piece: Obj, endpoints: list[Obj]) -> None:
        change: Obj = {}
        if (piece.get('endpoints') or []) != endpoints:
            change['endpoints'] = endpoints or None
        labels = self._labels()
        if labels != labels_of(piece):
            change['metadata'] = {'labels': {**{k: None for k in labels_of(piece) if k not in labels}, **labels}}
        if change:
            self.update.append((piece, change))

    def _labels(self) -> dict[str, str]:
        labels = {**labels_of(self._service), SERVICE_LABEL: name_of(self._service), MANAGED_LABEL: MANAGER}
        if spec_of(self._service).get('clusterIP') == 'None':
            labels['service.kubernetes.io/headless'] = ''
        return labels

    def _slice(self, endpoints: list[Obj]) -> Obj:
        return {
            'apiVersion': 'discovery.k8s.io/v1',
            'kind': 'EndpointSlice',
            'metadata': {
                'generateName': f'{name_of(self._service)}-',
                'namespace': namespace_of(self._service),
                'labels': self._labels(),
                'ownerReferences': [owner_ref(self._service, SERVICES)],
            },
            'addressType': self._family.name,
            'endpoints': endpoints or None,
            'ports': [_slice_port(p) for p in self._ports] or None,
        }


def _ports(piece: Obj) -> tuple[Port, ...]:
    return tuple(
        (
            str(p.get('name') or ''),
            int(p.get('port') or 0),
            str(p.get('protocol') or 'TCP'),
            str(p.get('appProtocol') or ''),
        )
        for p in piece.get('ports') or ()
    )


def _slice_port(port: Port) -> Obj:
    name, number, protocol, app = port
    return {'name': name, 'port': number, 'protocol': protocol} | ({'appProtocol': app} if app else {})
