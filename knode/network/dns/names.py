"""Decides what answers a name: a rewrite, the extra hosts, the cluster's zones, or a stub domain's servers. Pure.

The order is that of CoreDNS's plugins. Unlike there, every block answers the names of the cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto

from kcore.ip import ip_address, parse_ip
from knode.network.dns.corefile import MACHINE, Block, is_name, parse
from knode.network.dns.zone import NO_DATA, Answer, Record, Zone, address_record

MACHINE_NAMES = ('host.kubeling.internal', 'host.docker.internal')
FAILED = Answer('SERVFAIL')


class Extra(Enum):
    """A reason for which a name resolves here, and not in CoreDNS."""

    MACHINE = auto()
    NODE = auto()
    PAST_HOSTS = auto()
    WITHOUT_PLUGIN = auto()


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
        asked = _rewritten(block, name)
        if asked != name and not is_name(asked):
            return FAILED
        found = self._local(block, asked, kind)
        if found is None:
            return Answer(alias=asked) if asked != name else None
        target = self._local(self._block(found.alias), found.alias, kind) if found.alias else None
        if target:
            found = Answer(records=found.records + target.records)
        return found if asked == name else replace(found, records=renamed(found.records, asked, name))

    def extras(self, name: str, kind: str, answer: Answer | None) -> Iterator[Extra]:
        """Why CoreDNS would fail a query that has got records. answer: that of the method `answer`."""
        block = self._block(name)
        asked = _rewritten(block, name)
        if asked in block.hosts or asked in block.pointers:
            return
        for scope in block.hosts_scopes:
            # CoreDNS passes on every unknown reverse name.
            if kind != 'PTR' and _within_any(asked, scope.zones) and not _within_any(asked, scope.fallthrough):
                yield Extra.PAST_HOSTS
        # Another server of the block might know the cluster's names.
        if not block.has_kubernetes and self.is_of_cluster(asked) and {*self.servers(name, asked)} <= {MACHINE}:
            yield Extra.WITHOUT_PLUGIN
        owner = answer.records[-1].name if answer and answer.records else name
        target = asked if owner == name else owner  # the latter is the target of an ExternalName
        if target in self._fixed.hosts and target not in self._block(target).hosts:
            yield Extra.MACHINE if target in MACHINE_NAMES else Extra.NODE

    def is_of_cluster(self, name: str) -> bool:
        return self._zone.owns(name)

    def servers(self, name: str, asked: str) -> Sequence[str]:
        """The servers to ask for `asked`, which a query for `name` has led to."""
        for forward in self._block(name).forwards:
            if _within(asked, forward.zone) and not _within_any(asked, forward.excepted):
                return forward.servers
        return ()

    def _block(self, name: str) -> Block:
        while name not in self.blocks:
            name = name.partition('.')[2]
        return self.blocks[name]

    def _local(self, block: Block, name: str, kind: str) -> Answer | None:
        for table in (block, self._fixed):
            addresses = table.hosts.get(name)
            if addresses:
                records = (address_record(name, ip) for ip in addresses)
                return Answer(records=tuple(record for record in records if record.type == kind))
            hosts = table.pointers.get(name)
            if hosts:
                return Answer(records=tuple(Record(name, kind, f'{h}.') for h in hosts)) if kind == 'PTR' else NO_DATA
        found = self._zone.zone_for(name).answer(name, kind)
        registry = self.registry_address(name) if found is None else ''
        if registry:
            return Answer(records=(Record(name, kind, registry),)) if kind == 'A' else NO_DATA
        return found


def renamed(records: Iterable[Record], old: str, new: str) -> tuple[Record, ...]:
    return tuple(replace(record, name=new) if record.name == old else record for record in records)


def _rewritten(block: Block, name: str) -> str:
    for rename, goes_on in block.rewrites:
        new = rename(f'{name}.')
        if new is not None:
            name = new.removesuffix('.')
            if not goes_on or not is_name(name):
                break
    return name


def _within_any(name: str, zones: Iterable[str]) -> bool:
    return any(_within(name, zone) for zone in zones)


def _within(name: str, zone: str) -> bool:
    return not zone or f'.{name}'.endswith(f'.{zone}')
