"""Evaluates the rules of NetworkPolicies. Where the user may not read what decides, a connection counts as allowed."""

from collections.abc import Iterable, Iterator, Sequence

from kapi.history.changes import Ref
from kapi.why.findings import listed
from kapi.why.inquiry import Inquiry
from kapi.why.ports import number_of
from kcore.contracts.peers import ANYWHERE, NAMESPACE, Group, built_in, protocol_of, ranges_of, rules_of
from kcore.ip import ip_address
from kcore.meta.gvk import NAMESPACES, PODS
from kcore.meta.names import NAME_LABEL
from kcore.meta.objects import Obj, is_pod_finished, labels_of, name_of, namespace_of, status_of
from kcore.meta.selectors import from_label_selector

EXAMINED_MAX = 50
"""The most NetworkPolicy peers that one explanation compares with the pods of the cluster."""
Port = tuple[int, str]
"""A port, as its number and its protocol."""
Peer = tuple[Obj, Obj]
"""A policy and one of its peers."""


def allowed(policies: Iterable[Obj], direction: str, server: Obj, port: Port) -> Iterator[Peer]:
    """The peers of all rules that cover this port of the pod `server`."""
    for policy in policies:
        for peers, ports in rules_of(policy, direction):
            if not ports or any(_covers(wanted, server, port) for wanted in ports):
                yield from ((policy, peer) for peer in peers)


def _covers(wanted: Obj, server: Obj, port: Port) -> bool:
    number, protocol = port
    if protocol_of(wanted) != protocol or 'port' not in wanted:
        return protocol_of(wanted) == protocol
    first = number_of(server, wanted['port'], protocol)
    return first is not None and first <= number <= (wanted.get('endPort') or first)


async def include(reader: Inquiry, peers: Iterable[Peer], part: Obj) -> bool:
    """Whether any of the peers matches `part`, a pod that stands for the built-in DNS or ingress."""
    for policy, peer in peers:
        block = peer.get('ipBlock')
        if block:
            if _in_block(block, status_of(part)['podIP']):
                return True
            continue
        group = Group.of(peer, namespace_of(policy))
        if group.pods.matches(labels_of(part)):
            by_name = all(rule.key == NAME_LABEL for rule in group.namespaces.requirements)
            system = None if by_name else await reader.get(Ref(NAMESPACES, '', NAMESPACE))
            if not (by_name or system) or group.namespaces.matches(labels_of(system or {}) | {NAME_LABEL: NAMESPACE}):
                return True
    return False


def _in_block(block: Obj, address: str) -> bool:
    """Whether an ipBlock contains the address. An unknown address may be in any block."""
    try:
        whole, exceptions = ranges_of(block)
    except ValueError:  # a stored policy may have an invalid range, and the agents ignore it
        return False
    return not address or (ip_address(address) in whole and not any(ip_address(address) in n for n in exceptions))


def seeks_an_ingress(peer: Obj) -> bool:
    """Whether a peer's labels suggest an ingress controller, as `ingress-nginx` does."""
    selectors = (from_label_selector(peer[field]) for field in ('namespaceSelector', 'podSelector') if peer.get(field))
    rules = (rule for selector in selectors for rule in selector.requirements)
    return any('ingress' in word for rule in rules for word in (rule.key, *rule.values))


async def why_empty(reader: Inquiry, policy: Obj, peer: Obj) -> str:
    """A clause that says why the peer matches nothing. Empty if it matches a pod, or may do so."""
    if peer.get('ipBlock'):
        return ''
    group = Group.of(peer, namespace_of(policy))
    known = reader.empty_peers
    if group not in known and len(known) < EXAMINED_MAX:
        known[group] = await _examine(reader, group, namespace_of(policy) if 'namespaceSelector' not in peer else '')
    return known.get(group, '')


async def _examine(reader: Inquiry, group: Group, only: str) -> str:
    """Why a peer group matches no pod; empty if it may.

    `only` is the namespace of a peer without a namespaceSelector.
    """
    if not only and not await reader.may(Ref(NAMESPACES)):
        return ''
    everywhere = [] if only else await reader.objects(NAMESPACES)
    names = {only} if only else {name_of(n) for n in everywhere if group.namespaces.matches(labels_of(n))}
    if not names:
        return f'no namespace has the labels {group.namespaces}'
    scope = min(names) if len(names) == 1 else ''
    if not await reader.may(Ref(PODS, scope)):
        return ''
    needle = next((f'"{key}":"{value}"' for key, value in group.pods.needs), '')
    found = await reader.objects(PODS, scope, containing=needle)
    pods = [p for p in found if namespace_of(p) in names and not is_pod_finished(p)]
    if any(group.pods.matches(labels_of(pod)) for pod in (*pods, *(built_in('') if NAMESPACE in names else ()))):
        return ''
    where = f'in namespace {listed(sorted(names))}'
    return f'there is no pod {where}' if group.pods.empty else f'no pod {where} has the labels {group.pods}'


def describe_peer(peer: Obj) -> str:
    block = peer.get('ipBlock')
    if block:
        exceptions = f' except {listed(block["except"])}' if block.get('except') else ''
        return 'all addresses' if block == {'cidr': '0.0.0.0/0'} else f'{block["cidr"]}{exceptions}'
    pods, namespaces = (from_label_selector(peer.get(field) or {}) for field in ('podSelector', 'namespaceSelector'))
    who = 'all pods' if pods.empty else f'pods with {pods}'
    if 'namespaceSelector' not in peer:
        return f'{who} in its own namespace'
    return f'{who} in all namespaces' if namespaces.empty else f'{who} in namespaces with {namespaces}'


def describe_rules(policies: Sequence[Obj], direction: str) -> Iterator[str]:
    for policy in policies:
        for peers, ports in rules_of(policy, direction):
            who = 'all addresses' if peers == [*ANYWHERE] else listed(map(describe_peer, peers))
            yield f'{who}, on {listed(map(_describe_port, ports)) or "all ports"}'


def _describe_port(port: Obj) -> str:
    last = f'-{port["endPort"]}' if port.get('endPort') else ''
    return f'{port.get("port", "all ports")}{last}/{protocol_of(port)}'
