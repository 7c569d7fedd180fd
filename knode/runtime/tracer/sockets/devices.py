"""The files of /proc/net and /sys/class/net that describe a traced pod's interfaces and routes. All counters are 0.

Source: proc_net(5); Documentation/ABI/testing/sysfs-class-net.
"""

import sys
from functools import partial

from kcore.ip import IPV4
from knode.node.linux import host
from knode.runtime.tracer.sockets.interfaces import Interface, Interfaces
from knode.runtime.tracer.threads import Content, PodThread

_HEADING_LINES = {'arp': 1, 'igmp': 1, 'dev_mcast': 0, 'anycast6': 0, 'nf_conntrack': 0}
"""The tables in which a pod has no entry, and the lines of their headings."""
_OF_LOOPBACK = ('if_inet6', 'ipv6_route', 'igmp6')
"""The tables of IPv6, which a pod has only on `lo`."""
_COUNTERS = [f'{way}_{what}' for way in ('rx', 'tx') for what in ('bytes', 'packets', 'errors', 'dropped')]
_COUNTER_WIDTHS = (7, 7, 4, 4, 4, 5, 10, 9, 8, 7, 4, 4, 4, 5, 7, 10)
"""The columns of /proc/net/dev."""
_ROUTE_WIDTH = 127
_RTF_UP_GATEWAY = 0x3
_IFF_VOLATILE = 0x10040
"""IFF_RUNNING and IFF_LOWER_UP, which the file `flags` does not show."""
_TRIE = """\
  +-- 0.0.0.0/0 2 0 1
     |-- 0.0.0.0
        /0 universe UNICAST
     |-- {address}
        /32 host LOCAL
     |-- 127.0.0.1
        /32 host LOCAL
"""
"""A table of fib_trie. Scripts in images without `ip` find their address in the line before `/32 host`."""


def generated(interfaces: Interfaces) -> dict[bytes, Content]:
    counters = ' '.join('0'.rjust(width) for width in _COUNTER_WIDTHS)
    devices = ''.join(f'{interface.name.decode():>6}: {counters}\n' for interface in interfaces.both)
    gateway = int.from_bytes(IPV4.pack(interfaces.gateway), sys.byteorder)
    route = f'eth0\t00000000\t{gateway:08X}\t{_RTF_UP_GATEWAY:04X}\t0\t0\t0\t00000000\t0\t0\t0'
    trie = _TRIE.format(address=interfaces.eth0.address)
    tables: dict[str, Content] = {
        'dev': partial(_below_heading, 'dev', 2, devices),
        'route': partial(_below_heading, 'route', 1, route.ljust(_ROUTE_WIDTH) + '\n'),
        'fib_trie': partial(_fixed, f'Main:\n{trie}Local:\n{trie}'),
        **{name: partial(_below_heading, name, lines, '') for name, lines in _HEADING_LINES.items()},
        **{name: partial(_rows_of_loopback, name) for name in _OF_LOOPBACK},
    }
    files = {f'/proc/net/{name}'.encode(): table for name, table in tables.items()}
    for interface in interfaces.both:
        for name, value in _attributes(interface).items():
            files[b'/sys/class/net/%s/%s' % (interface.name, name.encode())] = partial(_fixed, f'{value}\n')
    return files


def _attributes(interface: Interface) -> dict[str, object]:
    is_loopback = interface.name == b'lo'
    return {
        'address': interface.mac.hex(':'),
        'addr_len': len(interface.mac),
        'broadcast': interface.mac.hex(':') if is_loopback else 'ff:ff:ff:ff:ff:ff',
        'carrier': 1,
        'flags': hex(interface.flags & ~_IFF_VOLATILE),
        'ifindex': interface.number,
        'iflink': interface.number,
        'mtu': interface.mtu,
        'operstate': 'unknown' if is_loopback else 'up',
        'tx_queue_len': 0,
        'type': interface.hardware_type,
        'uevent': f'INTERFACE={interface.name.decode()}\nIFINDEX={interface.number}',
        **({} if is_loopback else {'speed': 10_000, 'duplex': 'full'}),  # as a veth reports
        **{f'statistics/{counter}': 0 for counter in _COUNTERS},
    }


def _fixed(text: str, _: PodThread) -> bytes:
    return text.encode()


def _below_heading(name: str, heading_lines: int, rows: str, _: PodThread) -> bytes:
    """These rows, below the heading of the machine's table."""
    lines = host.read_file(f'/proc/net/{name}').splitlines(keepends=True) if heading_lines else []
    return b''.join(lines[:heading_lines]) + rows.encode()


def _rows_of_loopback(name: str, _: PodThread) -> bytes:
    rows = host.read_file(f'/proc/net/{name}').splitlines(keepends=True)
    return b''.join(row for row in rows if b'lo' in row.split())
