"""Opens device files for a confined container: the usual ones, those allocated to it, and its own terminals.

Source: pts(4), ioctl_tty(2); the default rules of the device controller in the OCI runtime-spec.
"""

import errno
import fcntl
import os
import re
import struct
import termios
from stat import S_IFBLK, S_IFCHR

from kcore.tracing.answers import PROCEED, Answer, InjectedCall, Steps
from kcore.tracing.system import failure
from knode.node.linux import host
from knode.node.linux.dev import DEFAULT_DEVICES
from knode.runtime.tracer.files import handing
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.filesystem.terminals import MASTER, PTS, Pts
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.threads import PodThread

KINDS = frozenset((S_IFCHR, S_IFBLK))
TIOCGPTPEER = 0x5441
_TIOCGPTN = 0x80045430
_NUMBER = struct.Struct('I')
_USUAL = frozenset(os.makedev(*numbers) for numbers in DEFAULT_DEVICES.values())
_PTMX = os.makedev(5, 2)
_INDEX = re.compile(rb'^tty-index:\t(\d+)', re.MULTILINE)


def is_allowed(node: Node) -> bool:
    """Whether a confined thread may open a device file itself. Raises OSError."""
    return node.tree.has_devices or (node.kind == S_IFCHR and node.status().st_rdev in _USUAL)


def open_terminal(t: PodThread, node: Node, flags: int) -> Steps:
    """Open a device that is not allowed by itself. It has to be a terminal of the container, or make a new one."""
    if isinstance(node.tree, Pts) and node.name != MASTER:
        return _open_slave(t, node.tree.terminals.get(node.name), flags)
    if node.kind != S_IFCHR or node.status().st_rdev != _PTMX:
        raise failure(errno.EPERM)
    master = Held(os.open(pinned.found(node), flags & (os.O_ACCMODE | os.O_NONBLOCK) | os.O_NOCTTY))
    [number] = _NUMBER.unpack(fcntl.ioctl(master.fd, _TIOCGPTN, bytes(_NUMBER.size)))
    name = b'%d' % number
    t.container.terminals.add(name, b'%s/%s' % (PTS, name))
    return handing.hand_over(t, master, flags)


def open_peer(t: PodThread) -> Answer:
    """Serve TIOCGPTPEER, which opens the terminal of a master."""
    t.descriptor(t.integer(0))
    found = _INDEX.search(host.read_file(f'/proc/{t.tid}/fdinfo/{t.integer(0)}'))
    if not (found and t.container.is_confined):
        return PROCEED
    return _open_slave(t, t.container.terminals.get(found[1]), t.integer(2))


def _open_slave(t: PodThread, terminal: Held | None, flags: int) -> Steps:
    if not terminal:
        return -errno.EIO
    fd = yield from handing.open_by_tracer(t, terminal.link, flags)
    if not flags & os.O_NOCTTY and os.getsid(t.tid) == t.process.pid:
        # It fails in the cases in which open(2) would not make it the controlling terminal either.
        yield InjectedCall('ioctl', fd, termios.TIOCSCTTY, 0)
    return fd
