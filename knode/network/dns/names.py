"""Decides what answers a name: a rewrite, the extra hosts, the cluster's zones, or a stub domain's servers. Pure.

The order is that of CoreDNS's plugins.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto

from kcore.ip import ip_address, parse_ip
from knode.network.dns.corefile import Block, is_within, parse
from knode.network.dns.rewrites import Revert, is_name, reverted, rewritten
from knode.network.dns.zone import NO_DATA, Answer, Record, Zone, address_record

MACHINE_NAMES = ('host.kubeling.internal', 'host.docker.internal', 'host.k3d.internal', 'host.minikube.internal')
FAILED = Answer('SERVFAIL')


class Extra(Enum):
    """A reason for which a name resolves here, and not in CoreDNS."""

    MACHINE = auto()
    NODE = auto()


class Names:
    """Applies the Corefile's rules and the names of nodes on top of the cluster's zone."""

    def __init__(self, zone: Zone, machine: str = '') -> None:
        """machine: the address at which pods reach the programs of this machine."""
        self._zone = zone
        self._machine = machine
        self.blocks: Mapping[str, Block] = parse({})
        self.registry_address: Callable[[str], str] = lambda _name: ''
        """Returns the address of a registry of this machine; nothing for any other name."""
        self._fixed = Block()
        self.set_nodes({})

    def set_nodes(self, addresses: Mapping[str, str]) -> None:
        """Serve the names of nodes. Commas separate the addresses of one.

        A name with dots is left out: a node could claim any domain with it.
        """
        plain = {name: [*filter(parse_ip, ips.split(','))] for name, ips in addresses.items() if '.' not in name}
        hosts = plain | {name: [self._machine] for name in MACHINE_NAMES if self._machine}
        pointers = {ip_address(ip).reverse_pointer: {name: None} for name, ips in plain.items() for ip in ips}
        self._fixed = Block(hosts={name: dict.fromkeys(ips) for name, ips in hosts.items()}, pointers=pointers)

    def answer(self, name: str, kind: str) -> Answer | None:
        """Answer a query; None if it is to be forwarded.

        A name that is rewritten to an external one gets only an `alias`.
        """
        block = self._block(name)
        asked, reverts = _rewritten(block, name)
        if asked != name and not is_name(asked):
            return FAILED
        found = self._local(block, asked, kind)
        if found is None:
            return Answer(alias=asked) if asked != name else None
        target = self._local(self._block(found.alias), found.alias, kind) if found.alias else None
        if target:
            found = Answer(records=found.records + target.records)
        return _reverted(found, reverts)

    def restored(self, name: str, found: Answer) -> Answer:
        """The answer for the name to which a query for `name` was rewritten, as the client gets it."""
        _, reverts = _rewritten(self._block(name), name)
        return _reverted(found, reverts)

    def why_only_here(self, name: str, answer: Answer | None) -> Extra | None:
        """Why CoreDNS would fail a query that has got records. answer: that of the method `answer`."""
        block = self._block(name)
        asked, _ = _rewritten(block, name)
        if asked in block.hosts:
            return None
        owner = answer.records[-1].name if answer and answer.records else name
        target = asked if owner == name else owner  # the latter is the target of an ExternalName
        if target not in self._fixed.hosts or target in self._block(target).hosts:
            return None
        return Extra.MACHINE if target in MACHINE_NAMES else Extra.NODE

    def servers(self, name: str, asked: str) -> Sequence[str]:
        """The servers to ask for `asked`, which a query for `name` has led to."""
        for forward in self._block(name).forwards:
            if is_within(asked, [forward.zone]) and not is_within(asked, forward.excepted):
                return forward.servers
        return ()

    def _block(self, name: str) -> Block:
        while name not in self.blocks:
            name = name.partition('.')[2]
        return self.blocks[name]

    def _local(self, block: Block, name: str, kind: str) -> Answer | None:
        found = _in_hosts(block, name, kind)
        if found is None and _ends_at_hosts(block, name, kind):
            return FAILED
        found = found or _in_hosts(self._fixed, name, kind)
        if found is None and is_within(name, block.cluster_zones):
            found = self._zone.zone_for(name).answer(name, kind)
        registry = self.registry_address(name) if found is None else ''
        if registry:
            return Answer(records=(Record(name, kind, registry),)) if kind == 'A' else NO_DATA
        return found


def _reverted(found: Answer, reverts: Sequence[Revert]) -> Answer:
    if not reverts:
        return found
    records, extra = (tuple(reverted(one, reverts) for one in part) for part in (found.records, found.extra))
    return found._replace(records=records, extra=extra)


def _in_hosts(block: Block, name: str, kind: str) -> Answer | None:
    addresses = block.hosts.get(name)
    if addresses:
        records = (address_record(name, ip) for ip in addresses)
        return Answer(records=tuple(record for record in records if record.type == kind))
    hosts = block.pointers.get(name)
    if hosts:
        return Answer(records=tuple(Record(name, kind, f'{h}.') for h in hosts)) if kind == 'PTR' else NO_DATA
    return None


def _ends_at_hosts(block: Block, name: str, kind: str) -> bool:
    """Whether the plugin `hosts` fails a name that it lacks. It passes on every reverse query."""
    scope = block.hosts_scope
    if scope is None or kind == 'PTR':
        return False
    return is_within(name, scope.zones) and not is_within(name, scope.fallthrough)


def _rewritten(block: Block, name: str) -> tuple[str, list[Revert]]:
    asked, reverts = rewritten(block.rewrites, f'{name}.')
    return asked[:-1], reverts
