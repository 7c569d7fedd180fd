"""The endpoints at which one member reaches a Service that another exports. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from kcore.contracts.balancer import entries_of, served_port
from kcore.contracts.clusterset import CLUSTERSET_ADDRESS_ANNOTATION, Agent, AgentRoster, prefix_of, with_prefix
from kcore.contracts.private import MACHINE_ANNOTATION
from kcore.ip import IPV4, split_address
from kcore.meta.objects import Obj, annotations_of, condition_is, name_of, spec_of, status_of

NODES_MAX = 100
"""The most nodes whose node ports become endpoints of an exported Service."""

Pieces = dict[str, Obj]
"""The ports and endpoints of EndpointSlices, by a stable name."""


@dataclass(frozen=True, slots=True)
class Source:
    """An exported Service."""

    member: str
    export: Obj
    service: Obj
    slices: Sequence[Obj]
    nodes: Sequence[Obj]
    roster: AgentRoster | None


def agents_of(nodes: Iterable[Obj]) -> tuple[Agent, ...]:
    """The node agents of a member. Only those in one /16 of pod addresses are kept, because only one can be mapped."""
    agents = [agent for node in sorted(nodes, key=name_of) if (agent := _agent(node))]
    return tuple(agent for agent in agents if prefix_of(agent.pods) == prefix_of(agents[0].pods))


def _agent(node: Obj) -> Agent | None:
    try:
        return Agent(
            name_of(node), spec_of(node)['podCIDR'], *split_address(annotations_of(node)[CLUSTERSET_ADDRESS_ANNOTATION])
        )
    except KeyError, ValueError:
        return None


def pieces(source: Source, importer: str, *, has_agents: bool) -> Pieces | None:
    """The ports and endpoints at which `importer` reaches an exported Service; None if it has no route."""
    if importer == source.member:
        return {name_of(s): _piece(s, s.get('endpoints') or ()) for s in source.slices}
    if has_agents and source.roster:
        return {name_of(s): _piece(s, _mapped(s, source.roster)) for s in source.slices}
    return _external(source)


def _piece(piece: Obj, endpoints: Iterable[Obj]) -> Obj:
    fields = ('addresses', 'conditions', 'hostname', 'nodeName')
    return {'ports': piece.get('ports') or [], 'endpoints': [{k: e[k] for k in fields if k in e} for e in endpoints]}


def _mapped(piece: Obj, roster: AgentRoster) -> Iterator[Obj]:
    for endpoint in piece.get('endpoints') or ():
        address = endpoint['addresses'][0]
        if address.startswith(roster.pods):
            kept = {key: value for key, value in endpoint.items() if key != 'nodeName'}
            yield kept | {'addresses': [with_prefix(address, roster.mapped)]}


def _external(source: Source) -> Pieces | None:
    """The endpoints of an exported Service from outside: its load balancer, or else its node ports."""
    spec = source.service['spec']
    ready = [e for s in source.slices for e in s.get('endpoints') or () if e.get('conditions', {}).get('ready', True)]
    balancers = [entry for entry in entries_of(source.service) if _is_routed(entry.get('ip', ''))]
    if balancers:
        numbers = [served_port(balancers[0], port['port']) for port in spec['ports']]
        addresses = [entry['ip'] for entry in balancers]
    else:
        numbers = [port.get('nodePort', 0) for port in spec.get('ports', ())]
        nodes = [(node, address) for node in source.nodes if (address := _address(node))]
        if not any(numbers) or not nodes:
            return None
        local = spec.get('externalTrafficPolicy') == 'Local'
        hosts = {e.get('nodeName') for e in ready}
        addresses = [a for node, a in nodes if condition_is(node, 'Ready') and (not local or name_of(node) in hosts)]
    ports = [
        {'name': port.get('name', ''), 'protocol': port['protocol'], 'port': number}
        for port, number in zip(spec['ports'], numbers, strict=True)
        if number
    ]
    endpoints = [{'addresses': [a], 'conditions': {'ready': bool(ready)}} for a in sorted({*addresses})[:NODES_MAX]]
    return {'external': {'ports': ports, 'endpoints': endpoints}}


def _address(node: Obj) -> str | None:
    found: dict[str, str] = {
        a['type']: a['address'] for a in status_of(node).get('addresses', ()) if _is_routed(a['address'])
    }
    is_private = MACHINE_ANNOTATION in annotations_of(node)  # its InternalIP exists only inside its cluster
    return found.get('ExternalIP') or (None if is_private else found.get('InternalIP'))


def _is_routed(text: str) -> bool:
    """Whether another cluster can use the address.

    A loopback or link-local one would lead to the importer's own machine.
    """
    try:
        address = IPV4.address(text)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_link_local or address.is_unspecified or address.is_multicast)
