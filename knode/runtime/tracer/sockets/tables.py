"""The lists of sockets in /proc/net, which netstat, ss and lsof read: only the pod's, with the addresses that it sees.

Source: proc_net(5); Documentation/networking/proc_net_tcp.rst.
"""

import socket
import sys
from functools import partial

from kcore.ip import IPV4, IPV6, Family
from knode.node.linux import host, sockaddr
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.sockets.addresses import LOCALHOST
from knode.runtime.tracer.sockets.inet import Connections
from knode.runtime.tracer.sockets.known import descriptors_of
from knode.runtime.tracer.sockets.unix import Unix
from knode.runtime.tracer.threads import Content, PodThread

_KINDS = {'tcp': socket.SOCK_STREAM, 'udp': socket.SOCK_DGRAM}
_INODE_COLUMNS = {'raw': 9, 'raw6': 9, 'icmp': 9, 'icmp6': 9, 'netlink': 9, 'packet': 8}
"""The tables whose rows need no change, and where those name their socket."""
_UNIX_INODE_COLUMN = 6


class SocketTables:
    """Generates the lists of one pod from those of the machine."""

    def __init__(self, connections: Connections, unix: Unix) -> None:
        self._connections = connections
        self._view = connections.view
        self._unix = unix

    def generated(self) -> dict[bytes, Content]:
        tables: dict[str, Content] = {name: partial(_own_rows, name) for name in _INODE_COLUMNS}
        tables['unix'] = self._unix_table
        for name, kind in _KINDS.items():
            tables[name] = partial(self._ip_table, name, IPV4, kind)
            tables[f'{name}6'] = partial(self._ip_table, f'{name}6', IPV6, kind)
        return {f'/proc/net/{name}'.encode(): table for name, table in tables.items()}

    def _ip_table(self, name: str, family: Family, kind: int, t: PodThread) -> bytes:
        heading, *rows = _read(name)
        holders = dict(descriptors_of(t.container.pod))
        view = self._view
        own_addresses = tuple(_host_text(family, real) for real in (view.real, view.localhosts[LOCALHOST]))
        lines = [heading]
        for row in rows:
            _, local, remote, *state, uid, timeout, inode, rest = row.split(maxsplit=10)
            holder = holders.get(_label(inode))
            # A connection has no inode before it is accepted and after it is closed. The pods of a node's network see
            # each other. Any other socket with the pod's address is one by which an agent relays for it.
            if holder or (local.startswith(own_addresses) and (inode == b'0' or view.is_node)):
                ends = self._connections.ends_of(_label(inode), kind, _parsed(family, local), _parsed(family, remote))
                texts = (b'%s:%04X' % (_host_text(family, address), port) for address, port in ends)
                uid = b'%d' % (holder.user.uid if holder else 0)
                number = b'%*d:' % (4 if kind == socket.SOCK_STREAM else 5, len(lines) - 1)
                lines.append(b' '.join((number, *texts, *state, uid.rjust(5), timeout.rjust(8), inode, rest)))
        return _joined(lines)

    def _unix_table(self, t: PodThread) -> bytes:
        heading, *rows = _read('unix')
        holders = dict(descriptors_of(t.container.pod))
        # The table has @ for each zero byte of an abstract name.
        names = {real.replace(b'\0', b'@'): name.replace(b'\0', b'@') for real, name in self._unix.shown.items()}
        lines = [heading]
        for row in rows:
            # A name with a line break makes a row that is too short.
            inode, *name = row.split(maxsplit=_UNIX_INODE_COLUMN + 1)[_UNIX_INODE_COLUMN:] or [b'']
            if _label(inode) in holders:
                real = b''.join(name)
                lines.append(row.removesuffix(real) + names.get(real, real))
        return _joined(lines)


def _own_rows(name: str, t: PodThread) -> bytes:
    heading, *rows = _read(name)
    holders = dict(descriptors_of(t.container.pod))
    return _joined([heading, *(row for row in rows if _label(row.split()[_INODE_COLUMNS[name]]) in holders)])


def _read(name: str) -> list[bytes]:
    """The heading and the rows of one of the machine's tables."""
    return host.read_file(f'/proc/net/{name}').removesuffix(b'\n').split(b'\n')


def _joined(lines: list[bytes]) -> bytes:
    return b'\n'.join(lines) + b'\n'


def _label(inode: bytes) -> bytes:
    return b'socket:[%s]' % inode


def _swapped(address: bytes) -> bytes:
    """Converts between the bytes of an address and those that the tables show: words in the machine's byte order."""
    return b''.join(int.from_bytes(address[at : at + 4], sys.byteorder).to_bytes(4) for at in range(0, len(address), 4))


def _host_text(family: Family, address: str) -> bytes:
    return _swapped(sockaddr.packed_for(family, address)).hex().upper().encode()


def _parsed(family: Family, text: bytes) -> Endpoint:
    address, _, port = text.decode().partition(':')
    return sockaddr.unpacked_for(family, _swapped(bytes.fromhex(address))), int(port, 16)
