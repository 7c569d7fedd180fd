"""The network interfaces of this machine and of pods with their counters, and a pod's sockets, from /proc/net."""

import contextlib
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from textwrap import wrap

from kcore.ip import ip_address, unmapped
from knode.node.linux import host

LISTEN = '0A'
SOCKETS_MAX = 1024


@dataclass(frozen=True, slots=True)
class Interface:
    """The counters of one network interface since boot."""

    name: str
    rx_bytes: int = 0
    rx_packets: int = 0
    rx_errors: int = 0
    rx_dropped: int = 0
    tx_bytes: int = 0
    tx_packets: int = 0
    tx_errors: int = 0
    tx_dropped: int = 0


def interfaces() -> list[Interface]:
    """The machine's interfaces but the loopback, the default route's first.

    Source: cadvisor lib/container/libcontainer.
    """
    found = parse(host.read_file('/proc/net/dev').decode())
    default = default_route(host.read_file('/proc/net/route').decode())
    return sorted(found, key=lambda i: i.name != default)


def of_pod(pid: int) -> list[Interface]:
    """The interfaces of a pod with its own network. pid: `PodUse.network_pid`."""
    try:
        return [i for i in parse(host.read_file(f'/proc/{pid}/net/dev').decode()) if i.name == 'eth0'] if pid else []
    except OSError:  # the pod has just ended
        return []


def listening_sockets(pid: int) -> list[tuple[str, int]]:
    """The address and port of the listening TCP sockets in the network of a process."""
    found = []
    for rows in _tcp_tables(pid):
        for row in islice((row for row in rows if row[3] == LISTEN), SOCKETS_MAX):
            words, _, port = row[1].partition(':')
            found.append((_address(words), int(port, 16)))
    return found


def addresses_with_sockets() -> set[str]:
    """The local addresses of all TCP sockets in this process's network, also those in TIME_WAIT. Raises OSError."""
    return set(map(_address, {row[1].partition(':')[0] for rows in _tcp_tables('self') for row in rows}))


def _tcp_tables(pid: int | str) -> Iterator[Iterator[list[str]]]:
    """For each IP family, the rows of the TCP sockets in the network of a process. Source: proc_net_tcp.rst."""
    for table in ('tcp', 'tcp6'):
        with contextlib.suppress(FileNotFoundError):  # the kernel lacks IPv6
            yield map(str.split, host.read_file(f'/proc/{pid}/net/{table}').decode().splitlines()[1:])


def _address(words: str) -> str:
    packed = b''.join(int(word, 16).to_bytes(4, sys.byteorder) for word in wrap(words, 8))
    return str(unmapped(ip_address(packed)))


def parse(text: str) -> list[Interface]:
    found = []
    for line in text.splitlines()[2:]:
        name, _, rest = line.partition(':')
        n = [int(field) for field in rest.split()]
        if name.strip() != 'lo':
            found.append(Interface(name.strip(), *n[0:4], *n[8:12]))
    return found


def default_route(text: str) -> str:
    """The name of the default route's interface; empty if there is no default route."""
    rows = (line.split() for line in text.splitlines()[1:])
    return next((row[0] for row in rows if row[1] == '00000000'), '')
