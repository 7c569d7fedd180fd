"""The links between the components of a local cluster, and which of them a fault hits.

A link's faults are applied by the end that dials. So each role that dials must be one of ours.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from kubeling.cluster.directory.faults import CLIENTS, Fault
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.components import Component, all_components
from kubeling.cluster.settings.layout import Layout, Role

DIALS: Mapping[Role, tuple[Role, ...]] = {
    'store': ('store',),
    'api': ('store', 'node'),
    'manager': ('api',),
    'node': ('api',),
    'simulator': ('api',),
}
"""The roles that each role dials. A fault without a peer hits the links to the first."""
CLIENT_ROLES: Mapping[Role, tuple[Role, ...]] = {'store': ('api',), 'api': ('manager', 'node', 'simulator')}
"""The roles that the peer `clients` stands for."""


def dialled_by(component: Component, layout: Layout) -> list[Component]:
    """The components to which this one opens connections."""
    return _others(component, DIALS.get(component.role, ()), layout)


def peers_of(fault: Fault, layout: Layout) -> list[Component]:
    """The components at the other ends of the links that a fault hits."""
    victim = _component(fault.victim, layout)
    if victim is None or victim.role not in DIALS or not fault.is_of_links:
        return []
    if not fault.peer:
        return _others(victim, DIALS[victim.role][:1], layout)
    clients = _others(victim, CLIENT_ROLES.get(victim.role, ()), layout)
    if fault.peer == CLIENTS:
        return clients
    return [other for other in dict.fromkeys((*dialled_by(victim, layout), *clients)) if other.name == fault.peer]


def of_single_links(faults: Iterable[Fault], layout: Layout) -> list[Fault]:
    """A fault for each link that is hit, which names both ends."""
    return [replace(fault, peer=peer.name) for fault in faults for peer in peers_of(fault, layout)]


def require_links(fault: Fault, layout: Layout) -> None:
    """Raise ClusterError unless a fault of links would hit those that it names, and no others."""
    victim = _component(fault.victim, layout)
    peers = peers_of(fault, layout)
    if victim is None or not peers:
        raise ClusterError(_why_no_links(fault, victim, layout))
    roles = {victim.role, *(peer.role for peer in peers)}
    names_a_process = 'api' in roles and 'store' not in roles and bool(fault.peer)
    if names_a_process and layout.settings.shared_api_port and layout.settings.apis > 1:
        raise ClusterError(
            'the processes of --api-processes share a port, so a client cannot lose only one; '
            'give the fault to the client, without --peer.'
        )


def _why_no_links(fault: Fault, victim: Component | None, layout: Layout) -> str:
    if victim is None or victim.role not in DIALS:
        return f'{fault.victim} has no links that can fail; it can be frozen or killed.'
    if fault.peer == fault.victim:
        return f'{fault.victim} has no link to itself.'
    if victim.role == 'store' and not fault.peer:
        return 'this store has one member, and so no peers; add --peer clients, or create a cluster with --stores 3.'
    if layout.settings.is_upstream:
        return "with upstream's control plane, only the links between store members can fail."
    if not fault.peer:
        return 'this cluster uses an external store, whose links cannot fail.'
    if fault.peer == CLIENTS:
        return f'{fault.victim} has no clients in this cluster; leave out --peer.'
    return f'{fault.victim} has no link to {fault.peer}.'


def _component(name: str, layout: Layout) -> Component | None:
    return next((component for component in all_components(layout) if component.name == name), None)


def _others(component: Component, roles: tuple[Role, ...], layout: Layout) -> list[Component]:
    return [other for other in all_components(layout) if other.role in roles and other.name != component.name]
