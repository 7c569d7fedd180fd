"""Plans the EndpointSlices that mirror the Endpoints of a Service without a selector. Pure.

Source: pkg/controller/endpointslicemirroring/reconciler.go.
"""

from collections.abc import Iterable

from kcontrol.controllers.endpoints.trigger import TRIGGER_TIME
from kcontrol.controllers.endpointslice.plan import MANAGED_LABEL, SERVICE_LABEL, SlicePlan, change_to
from kcore.ip import ip_address
from kcore.meta.gvk import ENDPOINTS
from kcore.meta.objects import Obj, annotations_of, deleting, labels_of, name_of, namespace_of, owner_ref, spec_of

MANAGER = 'endpointslicemirroring-controller.k8s.io'
SKIP = 'endpointslice.kubernetes.io/skip-mirror'
LEADER = 'control-plane.alpha.kubernetes.io/leader'
SUBSET_MAX = 1000
"""The most addresses of one subset that are mirrored. Further ones are left out."""
_NOT_COPIED = frozenset({TRIGGER_TIME, 'kubectl.kubernetes.io/last-applied-configuration'})


def mirrored(endpoints: Obj, service: Obj | None) -> bool:
    """Whether these Endpoints are to be mirrored."""
    if service is None or spec_of(service).get('selector'):
        return False
    return labels_of(endpoints).get(SKIP) != 'true' and LEADER not in annotations_of(endpoints)


def skipped(endpoints: Obj) -> int:
    """The number of addresses that are not mirrored, because their subset exceeds SUBSET_MAX."""
    counts = (
        len(s.get('addresses') or ()) + len(s.get('notReadyAddresses') or ()) for s in endpoints.get('subsets') or ()
    )
    return sum(max(0, count - SUBSET_MAX) for count in counts)


def slices(endpoints: Obj) -> list[Obj]:
    """All slices as they should be: one for each set of ports and address family."""
    groups: dict[tuple[str, int], tuple[list[Obj], dict[str, Obj]]] = {}
    for subset in endpoints.get('subsets') or ():
        ready = [(a, True) for a in subset.get('addresses') or ()]
        ports = [_port(port) for port in subset.get('ports') or ()]
        ports_key = str(sorted(map(str, ports)))
        for address, is_ready in (ready + [(a, False) for a in subset.get('notReadyAddresses') or ()])[:SUBSET_MAX]:
            _, members = groups.setdefault((ports_key, ip_address(address['ip']).version), (ports, {}))
            members[f'{address["ip"]} {address.get("targetRef")}'] = _endpoint(address, is_ready)
    return [
        _slice(endpoints, ports, [*members.values()][:SUBSET_MAX], version)
        for (_, version), (ports, members) in groups.items()
    ]


def plan(endpoints: Obj | None, service: Obj | None, there: Iterable[Obj]) -> SlicePlan:
    """Plan the mirrored slices of an Endpoints object. `there` are the slices that this controller manages for it."""
    spare = sorted(there, key=name_of)
    changed = []
    for piece in slices(endpoints) if endpoints is not None and mirrored(endpoints, service) else ():
        held = next((one for one in spare if _same(one, piece)), None)
        if held:
            spare.remove(held)
        else:
            changed.append(piece)
    create = []
    update = []
    for piece in changed:
        family = [one for one in spare if one['addressType'] == piece['addressType']]  # which never changes
        held = min(family, key=lambda one: one.get('ports') != piece['ports'], default=None)
        if held:
            spare.remove(held)
            change = change_to(held, piece)
            change['metadata']['annotations'] = {**dict.fromkeys(annotations_of(held)), **annotations_of(piece)}
            change['metadata'] |= {'ownerReferences': piece['metadata']['ownerReferences'], 'generateName': None}
            update.append((held, change))
        elif not deleting(endpoints or {}):  # the garbage collector would delete a new slice again
            create.append(piece)
    return SlicePlan(tuple(create), tuple(update), tuple(spare))


def _same(held: Obj, wanted: Obj) -> bool:
    content = all((held.get(k) or None) == wanted[k] for k in ('addressType', 'endpoints', 'ports'))
    meta = ('labels', 'annotations', 'ownerReferences')
    return content and all((held['metadata'].get(k) or None) == wanted['metadata'].get(k) for k in meta)


def _endpoint(address: Obj, ready: bool) -> Obj:
    found: Obj = {'addresses': [address['ip']], 'conditions': {'ready': ready}}
    return found | {k: address[k] for k in ('hostname', 'nodeName', 'targetRef') if address.get(k)}


def _port(port: Obj) -> Obj:
    found = {'name': port.get('name') or '', 'port': port.get('port'), 'protocol': port.get('protocol') or 'TCP'}
    return found | ({'appProtocol': port['appProtocol']} if port.get('appProtocol') else {})


def _slice(endpoints: Obj, ports: list[Obj], members: list[Obj], version: int) -> Obj:
    labels = {**labels_of(endpoints), SERVICE_LABEL: name_of(endpoints), MANAGED_LABEL: MANAGER}
    annotations = {k: v for k, v in annotations_of(endpoints).items() if k not in _NOT_COPIED}
    meta: Obj = {
        'generateName': f'{name_of(endpoints)}-',
        'namespace': namespace_of(endpoints),
        'labels': labels,
        'ownerReferences': [owner_ref(endpoints, ENDPOINTS)],
    }
    return {
        'apiVersion': 'discovery.k8s.io/v1',
        'kind': 'EndpointSlice',
        'metadata': meta | ({'annotations': annotations} if annotations else {}),
        'addressType': f'IPv{version}',
        'endpoints': members,
        'ports': ports or None,
    }
