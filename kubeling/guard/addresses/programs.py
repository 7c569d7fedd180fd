"""Finds the programs of the machine that would answer at a test cluster's loopback addresses.

A program that listens on all addresses, such as the developer's own database, answers at each of 127.0.0.0/8.
"""

import errno
import os
import socket

from kcore.ip import IPV4
from kcore.ports import bind_error, spare_address

_OF_CLUSTERS = range(64, 224)
"""The second octets of the clusters' addresses; see `kubeling.cluster.settings.layout`."""
_WILDCARDS = (IPV4.wildcard, '::')


def is_of_cluster(address: str) -> bool:
    return address.startswith('127.') and IPV4.is_address(address) and IPV4.pack(address)[1] in _OF_CLUSTERS


def leads_to_other(kind: int, address: str, port: int) -> bool:
    """Whether a program outside the test would answer at a loopback address of a cluster."""
    if kind not in {socket.SOCK_STREAM, socket.SOCK_DGRAM}:
        return False
    if bind_error(kind, spare_address(), port) not in {errno.EADDRINUSE, errno.EACCES}:
        return False
    import psutil  # noqa: PLC0415 — few connections get here

    sockets = psutil.net_connections('tcp' if kind == socket.SOCK_STREAM else 'udp')
    servers = [one for one in sockets if one.laddr and one.laddr.port == port and not one.raddr]
    if any(one.laddr[0] in {address, f'::ffff:{address}'} for one in servers if one.laddr):
        return False
    return any(one.laddr[0] in _WILDCARDS and not _belongs_to_test(one.pid) for one in servers if one.laddr)


def _belongs_to_test(pid: int | None) -> bool:
    """Whether a process is this one, a descendant or a pod's. Another user's has no known id."""
    import psutil  # noqa: PLC0415

    from knode.runtime.door.shims import CONTAINER_VARIABLE  # noqa: PLC0415 — Linux only, and slow to import

    if pid is None:
        return False
    try:
        process = psutil.Process(pid)
        is_ours = os.getpid() in (one.pid for one in (process, *process.parents()))
        return is_ours or CONTAINER_VARIABLE in process.environ()
    except psutil.Error:
        return False
