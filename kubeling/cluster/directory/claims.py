"""A running cluster's claim on its address block, visible to every cluster of this machine.

Port bases 3200 apart, or within one hundred, have one block: two such clusters would give one address to two pods. A
claim is an abstract Unix socket whose name identifies the cluster. The kernel lists it for every process that shares
the loopback addresses, in any container and of any user, and releases it when the last process that inherited it has
ended. No file has to be there for that: a cluster is found by its claim when its directory has been moved or deleted.
"""

import contextlib
import errno
import hashlib
import os
import re
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import ADDRESS_BLOCKS, Layout
from kubeling.cluster.settings.model import PORT_BASE_MAX, ClusterSettings

SOCKETS = Path('/proc/net/unix')
PREFIX, WITHOUT_ADDRESSES = 'kubeling-addresses-', 'kubeling-cluster-'
"""The prefixes of the claims' socket names. A cluster without nodes claims no addresses."""
_NAME = re.compile(
    rf'@(?P<kind>{PREFIX}|{WITHOUT_ADDRESSES})(?P<block>\d+)-(?P<base>\d+)-(?P<cluster>\w+)-(?P<pid>\d+):(?P<data>.*)'
)
TURN = '\0kubeling-turn'
TURN_S = 10.0
"""The pause between two attempts to get the turn to claim addresses."""
NAME_BYTES_MAX = 107
"""The kernel's limit on a socket name. A longer data directory is identified by the end of its path."""


@dataclass(frozen=True, slots=True)
class Claim:
    block: int
    port_base: int
    cluster: str
    """An id that is unique to the cluster's data directory."""
    pid: int
    data: str
    addresses: bool = True
    """Whether the claim also covers the address block."""
    inode: int = field(default=0, compare=False)
    """The inode of the claim's socket, as /proc shows it."""

    @property
    def name(self) -> str:
        head = (
            f'{PREFIX if self.addresses else WITHOUT_ADDRESSES}{self.block}-{self.port_base}-{self.cluster}-{self.pid}:'
        )
        return head + os.fsencode(self.data)[-(NAME_BYTES_MAX - len(head) - 1) :].decode(errors='ignore')


def claim_of(layout: Layout) -> Claim:
    digest = hashlib.sha256(os.fsencode(layout.data)).hexdigest()[:8]
    return Claim(layout.block, layout.port_base, digest, os.getpid(), str(layout.data), bool(layout.settings.nodes))


def claims(env: Env) -> list[Claim]:
    """All current claims on this machine; none if the kernel has no abstract sockets."""
    try:
        lines = env.disk.read(SOCKETS).decode(errors='replace').splitlines()
    except FileNotFoundError:
        return []
    found = []
    for line in lines:
        *about, name = line.split(maxsplit=7)
        m = _NAME.fullmatch(name)
        if m:
            whose = int(m['block']), int(m['base']), m['cluster'], int(m['pid']), m['data']
            found.append(Claim(*whose, m['kind'] == PREFIX, int(about[6])))
    return found


def check(layout: Layout, env: Env) -> None:
    """Raise ClusterError, naming the other cluster, if one has claimed this cluster's addresses."""
    mine = claim_of(layout)
    held = [claim for claim in claims(env) if claim.addresses]
    for other in held:
        if other.block == mine.block and other.cluster != mine.cluster and mine.addresses:
            raise ClusterError(
                f'{layout.data} (--port-base {layout.port_base}) needs the addresses {layout.cidr("pods")}, '
                f'{layout.cidr("services")} and {layout.node_cidr}, which the cluster in {other.data} '
                f'(--port-base {other.port_base}, process {other.pid}) has; stop that one, or start this one in a new '
                f'--data-dir with another block: --port-base {_free(layout, {claim.block for claim in held})}.'
            )


def _free(layout: Layout, taken: set[int]) -> int:
    """The next port base with an unclaimed address block."""
    bases = (layout.port_base + 100 * step for step in range(1, ADDRESS_BLOCKS))
    below = (base if base <= PORT_BASE_MAX else base - 100 * ADDRESS_BLOCKS for base in bases)
    return next(
        (base for base in below if Layout(layout.data, ClusterSettings(port_base=base)).block not in taken),
        layout.port_base,
    )


@contextlib.contextmanager
def held(layout: Layout, env: Env) -> Iterator[int]:
    """Claim a cluster for the block, and yield the socket's descriptor; -1 if the kernel has no abstract sockets.

    Raises ClusterError. Two clusters that claim at the same instant may both get it.
    """
    if not presence.exists(SOCKETS):
        yield -1
        return
    with socket.socket(socket.AF_UNIX) as claim:
        claim.bind('\0' + claim_of(layout).name)
        check(layout, env)
        yield claim.fileno()


@contextlib.contextmanager
def address_lock() -> Iterator[None]:
    """Hold the lock during the block: one cluster of a machine at a time looks for and claims free addresses."""
    with socket.socket(socket.AF_UNIX) as mine:
        while presence.exists(SOCKETS):
            try:
                mine.bind(TURN)
                mine.listen()
                break
            except OSError as e:
                if e.errno != errno.EADDRINUSE:
                    raise
            with socket.socket(socket.AF_UNIX) as before, contextlib.suppress(OSError):
                before.settimeout(TURN_S)
                before.connect(TURN)
                before.recv(1)  # ends with the turn of who has it
        yield
