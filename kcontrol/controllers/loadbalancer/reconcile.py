"""The load balancer controller: writes `status.loadBalancer` of Services without a `loadBalancerClass`.

All Services share one key, since an address that one frees may be what another waits for. Event reasons and the node
label are those of k8s.io/cloud-provider's service controller.
"""

import contextlib
import copy
from collections.abc import Callable, Iterable
from dataclasses import replace

from kclient.errors import Conflict, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.loadbalancer.plan import Assignment, Port, Settings, assign
from kcontrol.controllers.loadbalancer.pool import Pool
from kcore import ports
from kcore.contracts.balancer import CONDITION, LOWEST_PORT_ANNOTATION, RESERVED_ANNOTATION, entries_of
from kcore.contracts.gaps import Gap
from kcore.contracts.ingress import is_managed
from kcore.contracts.private import machine_address
from kcore.contracts.simulation import NOWHERE, is_simulated
from kcore.ip import IPV4_LOOPBACK_PREFIX
from kcore.meta.gvk import CONFIGMAPS, NODES, SERVICES
from kcore.meta.objects import (
    Obj,
    annotations_of,
    condition_is,
    get_condition,
    get_path,
    key_of,
    labels_of,
    set_condition,
    spec_of,
    status_of,
    uid_of,
)

KEY = 'all'
SETTINGS = 'kube-system/load-balancer'
EXCLUDE_LABEL = 'node.kubernetes.io/exclude-from-external-load-balancers'
CACHE_S = 1.0
LOOK_AGAIN_S = 5.0
"""How often the controller looks for programs that have taken a port."""
BUILT_IN = 'The built-in load balancer gave it an address. Use a cloud provider, or install one such as MetalLB.'
_UNICAST = Pool('1.0.0.0-223.255.255.255')


def _is_ours(service: Obj) -> bool:
    """Whether this controller serves the Service. It leaves one alone whose address another controller has written."""
    spec = spec_of(service)
    foreign = spec.get('loadBalancerClass') or (entries_of(service) and not get_condition(service, CONDITION))
    return spec.get('type') == 'LoadBalancer' and not foreign


def _address(node: Obj) -> str:
    """The node's address for load balancers; empty if the node is not to get traffic."""
    if not condition_is(node, 'Ready') or EXCLUDE_LABEL in labels_of(node):
        return ''
    internal = (a['address'] for a in status_of(node).get('addresses') or () if a.get('type') == 'InternalIP')
    return next((a for a in (machine_address(node), *internal) if a in _UNICAST or a.startswith(NOWHERE)), '')


def _lowest_port(node: Obj) -> int:
    text = annotations_of(node).get(LOWEST_PORT_ANNOTATION, '')
    return int(text[:5]) if text.isdecimal() else 0


def _reserved(node: Obj) -> list[str]:
    return annotations_of(node).get(RESERVED_ANNOTATION, '').split(',')


def _concerned(service: Obj) -> Iterable[str]:
    """Index function: KEY for a Service that this controller serves, or whose status it has to clear."""
    return (KEY,) if _is_ours(service) or get_condition(service, CONDITION) else ()


def _on_service(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return (KEY,) if any(s and _concerned(s) for s in (old, new)) else ()


def _on_node(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    if is_simulated(new or old or {}):
        return ()
    before, after = (node and (_address(node), _lowest_port(node), _reserved(node)) for node in (old, new))
    return (KEY,) if before != after else ()


def _on_settings(_c: Ctx, _old: Obj | None, _new: Obj | None) -> Iterable[str]:
    return (KEY,)


@controller(
    'loadbalancer',
    primary=SERVICES,
    concerns=_on_service,
    watches=[Watching(NODES, _on_node), Watching(CONFIGMAPS, _on_settings)],
    only={CONFIGMAPS: 'metadata.namespace=kube-system,metadata.name=load-balancer'},
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    written = c.state['written'] = [k for k in c.state.get('written', ()) if not c.sees_itself(k)]
    if written:  # an address that the cache does not show yet would be assigned twice
        return Result(CACHE_S)
    services = c.indexed(SERVICES, _concerned, KEY)
    ours = [s for s in services if _is_ours(s)]
    try:
        assigned = assign(ours, replace(_settings(c), is_taken=_trial(c, ours)))
    except ValueError as e:  # a typing error takes no address away
        assigned = {key_of(s): Assignment(entries_of(s), f'ConfigMap {SETTINGS} is invalid: {e}') for s in ours}
    for service in services:
        with contextlib.suppress(Conflict, NotFound):  # that change queues the key again
            if await _write(c, service, assigned.get(key_of(service))):
                written.append(key_of(service))
    return Result(LOOK_AGAIN_S) if ours and _has_real_proxies(c) else None


def _has_real_proxies(c: Ctx) -> bool:
    """Whether node agents listen at the addresses of load balancers."""
    return any(RESERVED_ANNOTATION in annotations_of(node) for node in c.list(NODES))


def _trial(c: Ctx, services: Iterable[Obj]) -> Callable[[Obj, str, Port], bool]:
    """Returns the test of whether another program has a Service's port.

    The port stays that program's while the Service exists, so that the program can be restarted.
    """
    known = c.state.get('taken', {})
    taken = c.state['taken'] = {uid: known.get(uid, set()) for uid in map(uid_of, services)}
    is_real = _has_real_proxies(c)

    def is_taken(service: Obj, address: str, port: Port) -> bool:
        found = taken[uid_of(service)]
        place = address if not address.startswith(IPV4_LOOPBACK_PREFIX) else '', port
        if is_real and place not in found and ports.is_taken(address, *port):
            found.add(place)
        return place in found

    return is_taken


def _settings(c: Ctx) -> Settings:
    """The address pool and its restrictions, from the flags and the nodes. Raises ValueError."""
    nodes = [n for n in c.list(NODES) if not is_simulated(n)]
    loopback = Pool(c.config.load_balancer_cidr, is_own=True)
    c.pace(KEY, len(nodes))
    data = get_path(c.get(CONFIGMAPS, SETTINGS) or {}, 'data') or {}
    unknown = data.keys() - {'addresses'}
    if unknown:
        raise ValueError(f'its only key is "addresses", not "{min(unknown)}"')
    text = data.get('addresses', '').strip(', \n')
    lowest = max(map(_lowest_port, nodes), default=0)
    reserved = frozenset(address for node in nodes for address in _reserved(node))
    if text == 'nodes':
        addresses = Pool(' '.join(sorted({*map(_address, nodes)})), is_own=True)
        return Settings(loopback, addresses, whole=True, lowest_port=lowest, reserved=reserved)
    return Settings(loopback, Pool(text) if text else loopback, lowest_port=lowest, reserved=reserved)


async def _write(c: Ctx, service: Obj, assignment: Assignment | None) -> bool:
    """Write a Service's assignment to its status. Returns whether the status changed."""
    if assignment is None:
        if not get_condition(service, CONDITION):
            return False
        others = [x for x in status_of(service)['conditions'] if x['type'] != CONDITION]
        return await c.patch_status(SERVICES, service, status_of(service) | {'conditions': others})
    entries = assignment.entries
    if entries and not is_managed(service):  # the ingress's own Services come with it
        c.record_gap(Gap.BUILT_IN_FEATURES, BUILT_IN, SERVICES, service)
    status = copy.deepcopy(status_of(service))
    status['loadBalancer'] = {'ingress': entries} if entries else {}
    reason = 'EnsuredLoadBalancer' if assignment.succeeded else 'SyncLoadBalancerFailed'
    message = '. '.join((assignment.message, *assignment.ignored))
    set_condition({'status': status}, CONDITION, str(bool(entries)), c.now(), reason=reason, message=message)
    changed = await c.patch_status(SERVICES, service, status)
    if changed:
        c.event(service, 'Normal' if assignment.succeeded else 'Warning', reason, assignment.message)
        if assignment.ignored:
            c.event(service, 'Warning', 'LoadBalancerSettingIgnored', '. '.join(assignment.ignored))
    return changed
