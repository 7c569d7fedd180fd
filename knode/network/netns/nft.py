"""Packet rules (nf_tables) as netlink messages: tables, chains, and the expressions that a rule is made of.

What a rule looks at goes into a register, and a later expression compares or uses it. Each function here gives one
expression, or the two or three that a condition of `nft` is.
Source: linux/netfilter/nf_tables.h, nfnetlink.h.
"""

import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from enum import IntEnum
from typing import NamedTuple

from kcore.ip import IPV4, IPV6, Family, IPRange, family_of, pack_address
from knode.network.netns.links import LOCAL, LOOPBACK
from knode.network.netns.netlink import APPEND, CREATE, Message, Netlink, attribute, attributes, nest, text

SUBSYSTEM = 10
BATCH_BEGIN = 16
BATCH_END = 17
NEWTABLE = 0
DELTABLE = 2
NEWCHAIN = 3
DELCHAIN = 5
NEWRULE = 6
DELRULE = 8
GETTABLE = 1
NEWSET = 9
NEWSETELEM = 12
DELSETELEM = 14
REGISTER = 1
"""The register that rules load values into. Each condition is compared at once, so one is enough."""
WORD = 4
SECOND_WORD = 9
"""REGISTER from its fifth byte on."""
_AFTER_ADDRESS = {IPV4: SECOND_WORD, IPV6: SECOND_WORD + 3}
"""The register for a port that follows an address in REGISTER."""
_SOURCE_AT = {IPV4: 12, IPV6: 8}
"""The offset of the source address in a packet. The destination follows it."""
DROP = 0
ACCEPT = 1
GOTO = 0xFFFFFFFC
SET_MAP = 8
DATA_VERDICT = 0xFFFFFF00
NUMGEN_RANDOM = 1
NAT_DNAT = 1
FIB_ADDRESS_TYPE = 3
FIB_DESTINATION = 2
FIB_LINK = 1
FIB_SOURCE_AND_LINK = 9
SET_INTERVAL = 4
INTERVAL_END = 1
NAT_SNAT = 0
ESTABLISHED_OR_RELATED = 6
PART_BYTES = 100_000
"""The largest transaction, which has to fit into the socket's buffer."""
RANGES_PER_MESSAGE = 500
"""The most ranges in one message, whose attribute has to fit into 64 KiB."""
QUEUE_BYPASS = 1
SOCKET_WILDCARD = 2


class Hook(IntEnum):
    PREROUTING = 0
    INPUT = 1
    FORWARD = 2
    OUTPUT = 3
    POSTROUTING = 4


class Meta(IntEnum):
    """A packet's metadata, as opposed to its bytes."""

    MARK = 3
    IIF = 4
    OIF = 5
    L4PROTO = 16


class Header(IntEnum):
    NETWORK = 1
    TRANSPORT = 2


class Table(NamedTuple):
    """A table of rules. It sees the packets of one IP family."""

    family: Family
    name: str


def _number(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack('>I', value))


def _message(kind: int, flags: int, table: Table, *attributes: bytes) -> Message:
    head = struct.pack('>BBH', table.family.domain, 0, 0) + text(1, table.name)
    return Message(SUBSYSTEM << 8 | kind, head + b''.join(attributes), flags)


def commit(netlink: Netlink, *messages: Message) -> None:
    """Apply the messages as one atomic transaction. Raises OSError."""
    begin, end = (
        Message(kind, struct.pack('>BBH', 0, 0, SUBSYSTEM), answered=False) for kind in (BATCH_BEGIN, BATCH_END)
    )
    # Errors are always reported. An acknowledgement of each message would overflow the socket's buffer.
    netlink.ask(begin, *(replace(m, answered=False) for m in messages[:-1]), messages[-1], end)


def parts(messages: Iterable[Message]) -> Iterator[list[Message]]:
    """Split the messages, in order, into lists that each fit into one `commit`."""
    part: list[Message] = []
    size = 0
    for message in messages:
        part.append(message)
        size += len(message.body)
        if size > PART_BYTES:
            yield part
            part = []
            size = 0
    if part:
        yield part


def tables(netlink: Netlink, family: Family) -> list[Table]:
    """The existing tables of a family. Raises OSError."""
    found = netlink.dump(_message(GETTABLE, 0, Table(family, '')))
    return [Table(family, attributes(body[4:])[1].rstrip(b'\0').decode()) for body in found]


def table(table: Table) -> Message:
    return _message(NEWTABLE, CREATE, table)


def no_table(table: Table) -> Message:
    return _message(DELTABLE, 0, table)


def base_chain(table: Table, name: str, hook: Hook, priority: int, kind: str = 'filter') -> Message:
    """The message that creates a chain attached to a netfilter hook."""
    where = nest(4, _number(1, hook), attribute(2, struct.pack('>i', priority)))
    return _message(NEWCHAIN, CREATE, table, text(3, name), where, text(7, kind))


def rule(table: Table, chain: str, *expressions: bytes) -> Message:
    """The message that appends a rule to a chain."""
    return _message(NEWRULE, CREATE | APPEND, table, text(2, chain), nest(4, *expressions))


def chain(table: Table, name: str) -> Message:
    return _message(NEWCHAIN, CREATE, table, text(3, name))


def no_chain(table: Table, name: str) -> Message:
    return _message(DELCHAIN, 0, table, text(3, name))


def no_rules(table: Table, chain: str) -> Message:
    return _message(DELRULE, 0, table, text(2, chain))


def destination_map(table: Table, name: str) -> Message:
    """The message that creates a map from (address, port) to a chain; see `by_destination`."""
    shape = _number(3, SET_MAP), _number(5, WORD + table.family.size), _number(6, DATA_VERDICT), _number(10, 1)
    return _message(NEWSET, CREATE, table, text(2, name), *shape)


def destination(table: Table, name: str, address: tuple[str, int], chain: str) -> Message:
    element = nest(1, _address(1, *address), nest(2, nest(2, _number(1, GOTO), text(2, chain))))
    return _message(NEWSETELEM, CREATE, table, text(2, name), nest(3, element))


def no_destination(table: Table, name: str, address: tuple[str, int]) -> Message:
    return _message(DELSETELEM, 0, table, text(2, name), nest(3, nest(1, _address(1, *address))))


def range_set(table: Table, name: str) -> Message:
    """The message that creates one set for many numbered lists of ranges of values as long as an address.

    The kernel would take quadratic time for many separate sets.
    """
    shape = _number(3, SET_INTERVAL), _number(5, WORD + table.family.size), _number(10, 1)
    return _message(NEWSET, CREATE, table, text(2, name), *shape)


def range_list(
    table: Table, name: str, number: int, ranges: Sequence[tuple[int, int]], *, delete: bool = False
) -> Iterator[Message]:
    """Adds a list to a `range_set`. ranges: first and last of each, with gaps between them."""
    kind, flags = (DELSETELEM, 0) if delete else (NEWSETELEM, CREATE)
    size = WORD + table.family.size
    base = 2 * number << table.family.bits  # the end of a range may carry into the odd number
    for at in range(0, len(ranges), RANGES_PER_MESSAGE):
        elements = (
            nest(1, _value(1, size, base + first)) + nest(1, _value(1, size, base + last + 1), _number(3, INTERVAL_END))
            for first, last in ranges[at : at + RANGES_PER_MESSAGE]
        )
        yield _message(kind, flags, table, text(2, name), nest(3, *elements))


def _value(kind: int, size: int, number: int) -> bytes:
    return nest(kind, attribute(1, number.to_bytes(size)))


def _address(kind: int, ip: str, port: int) -> bytes:
    return nest(kind, attribute(1, pack_address(ip) + struct.pack('>Hxx', port)))


def _expression(name: str, *attributes: bytes) -> bytes:
    return nest(1, text(1, name), nest(2, *attributes))


def equal(value: bytes, *, no: bool = False) -> bytes:
    """The expression that matches if the register has this value, or with `no` if it has another."""
    return _expression('cmp', _number(1, REGISTER), _number(2, int(no)), nest(3, attribute(1, value)))


def constant(value: bytes, register: int = REGISTER) -> bytes:
    """Load a value into the register."""
    return _expression('immediate', _number(1, register), nest(2, attribute(1, value)))


def in_list(name: str, number: int, load: bytes) -> bytes:
    """The expression that matches if a list of a `range_set` has the value that `load` puts into SECOND_WORD."""
    return constant((2 * number).to_bytes(4)) + load + _expression('lookup', text(1, name), _number(2, REGISTER))


def meta(key: Meta) -> bytes:
    return _expression('meta', _number(1, REGISTER), _number(2, key))


def marked(mark: int) -> bytes:
    """Matches packets with this mark."""
    return meta(Meta.MARK) + equal(struct.pack('=I', mark))


def set_mark(mark: int) -> bytes:
    return constant(struct.pack('=I', mark)) + _expression('meta', _number(2, Meta.MARK), _number(3, REGISTER))


def payload(header: Header, offset: int, length: int, register: int = REGISTER) -> bytes:
    return _expression('payload', _number(1, register), _number(2, header), _number(3, offset), _number(4, length))


def source_address(family: Family, register: int = REGISTER) -> bytes:
    return payload(Header.NETWORK, _SOURCE_AT[family], family.size, register)


def destination_address(family: Family, register: int = REGISTER) -> bytes:
    return payload(Header.NETWORK, _SOURCE_AT[family] + family.size, family.size, register)


def masked(mask: bytes, flip: bytes = b'') -> bytes:
    """The expression that keeps some bits of the register, and then flips some."""
    return _expression(
        'bitwise',
        _number(1, REGISTER),
        _number(2, REGISTER),
        _number(3, len(mask)),
        nest(4, attribute(1, mask)),
        nest(5, attribute(1, flip or bytes(len(mask)))),
    )


def source_in(network: IPRange) -> bytes:
    return source_address(family_of(network)) + masked(network.netmask.packed) + equal(network.network_address.packed)


def destination_in(network: IPRange, *, no: bool = False) -> bytes:
    address = destination_address(family_of(network))
    return address + masked(network.netmask.packed) + equal(network.network_address.packed, no=no)


def by_link(index: int, *, no: bool = False) -> bytes:
    return meta(Meta.IIF) + equal(struct.pack('=I', index), no=no)


def leaves() -> bytes:
    """Matches packets that leave this namespace."""
    return meta(Meta.OIF) + equal(struct.pack('=I', LOOPBACK), no=True)


def by_destination(family: Family, name: str) -> bytes:
    """Go to the chain that this map has for the packet's destination, if it has one."""
    key = destination_address(family) + payload(Header.TRANSPORT, 2, 2, _AFTER_ADDRESS[family])
    return key + _expression('lookup', text(1, name), _number(2, REGISTER), _number(3, 0))


def tracked() -> bytes:
    """Matches everything, and keeps connection tracking on while no rule translates."""
    return _expression('ct', _number(1, REGISTER), _number(2, 0))


def established() -> bytes:
    """Matches the packets of a connection that has been answered, and ICMP errors about a connection."""
    return tracked() + masked(struct.pack('=I', ESTABLISHED_OR_RELATED)) + equal(bytes(4), no=True)


def snat(family: Family) -> bytes:
    """Translate the source to the address in the register."""
    return _expression('nat', _number(1, NAT_SNAT), _number(2, family.domain), _number(3, REGISTER))


def one_in(count: int) -> bytes:
    """Matches a packet with a chance of one in `count`."""
    numgen = _expression('numgen', _number(1, REGISTER), _number(2, count), _number(3, NUMGEN_RANDOM))
    return numgen + equal(bytes(4))


def dnat(ip: str, port: int) -> bytes:
    family = family_of(ip)
    to = constant(family.pack(ip)) + constant(port.to_bytes(2), _AFTER_ADDRESS[family])
    return to + _expression(
        'nat', _number(1, NAT_DNAT), _number(2, family.domain), _number(3, REGISTER), _number(5, _AFTER_ADDRESS[family])
    )


def protocol(number: int) -> bytes:
    return meta(Meta.L4PROTO) + equal(bytes([number]))


def first_of_tcp() -> bytes:
    """Matches TCP packets with only the SYN flag."""
    flags = payload(Header.TRANSPORT, 13, 1) + masked(b'\x17') + equal(b'\x02')
    return protocol(socket.IPPROTO_TCP) + flags


def plain_tcp(family: Family) -> bytes:
    """Of TCP packets, matches those without an IPv6 extension header."""
    return payload(Header.NETWORK, 6, 1) + equal(bytes([socket.IPPROTO_TCP])) if family is IPV6 else b''


def _match(name: str, revision: int, settings: bytes) -> bytes:
    """A match of iptables. Source: linux/netfilter/nf_tables_compat.h."""
    return _expression('match', text(1, name), _number(2, revision), attribute(3, settings))


def to_local(*, iptables: bool = False) -> bytes:
    """Matches packets whose destination is an address of this namespace. Source: xt_addrtype.h."""
    if iptables:
        return _match('addrtype', 1, struct.pack('=HHI', 0, 1 << LOCAL, 0))
    found = _expression('fib', _number(1, REGISTER), _number(2, FIB_ADDRESS_TYPE), _number(3, FIB_DESTINATION))
    return found + equal(struct.pack('=I', LOCAL))


def from_wrong_link() -> bytes:
    """Matches packets whose source has no route through the link by which they came."""
    link = _expression('fib', _number(1, REGISTER), _number(2, FIB_LINK), _number(3, FIB_SOURCE_AND_LINK))
    return link + equal(bytes(4))


def to_socket(*, iptables: bool = False) -> bytes:
    """Matches packets for a socket that is bound to exactly their destination. Source: net/netfilter/xt_socket.c."""
    if iptables:
        return _match('socket', 2, bytes(8))
    return _expression('socket', _number(1, SOCKET_WILDCARD), _number(2, REGISTER)) + equal(b'\0')


def queue(number: int) -> bytes:
    """Let a process decide about the packet (`knode.network.netns.queue`). It passes if no process listens.

    The expression of iptables, which more kernels have than nf_tables' own.
    """
    return _expression(
        'target', text(1, 'NFQUEUE'), _number(2, 3), attribute(3, struct.pack('=HHHxx', number, 1, QUEUE_BYPASS))
    )


def tproxy(family: Family, port: int) -> bytes:
    """Give the packet to the transparent socket at this port, whatever its destination. Without one, it passes."""
    return constant(port.to_bytes(2)) + _expression('tproxy', _number(1, family.domain), _number(3, REGISTER))


def accept() -> bytes:
    return _verdict(ACCEPT)


def drop() -> bytes:
    return _verdict(DROP)


def goto(chain: str) -> bytes:
    return _verdict(GOTO, text(2, chain))


def _verdict(code: int, chain: bytes = b'') -> bytes:
    return _expression('immediate', _number(1, 0), nest(2, nest(2, _number(1, code), chain)))
