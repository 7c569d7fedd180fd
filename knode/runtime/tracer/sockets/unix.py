"""Unix sockets: their paths lie in the container, and their abstract names belong to the pod.

An address has room for 108 bytes. A longer path of the machine is reached through a descriptor of the tracer.
Source: unix(7).
"""

import errno
import os
import re
import socket
import struct
import zlib
from collections.abc import Mapping

from kcore.tracing.answers import PROCEED, Answer, InjectedCall, PrecededCall, Steps, WithPath
from kcore.tracing.system import AT_FDCWD, failure
from knode.runtime.tracer.files import rights
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.lending import Held
from knode.runtime.tracer.processes import machine
from knode.runtime.tracer.sockets import control
from knode.runtime.tracer.sockets.credentials import UCRED, as_real
from knode.runtime.tracer.sockets.known import WhileOpen
from knode.runtime.tracer.threads import Handler, PodThread

_FAMILY = struct.pack('H', socket.AF_UNIX)
_NAME_BYTES = 108
_ADDRESS_BYTES = len(_FAMILY) + _NAME_BYTES
_AUTOMATIC = re.compile(rb'\0[0-9a-f]{5}')
"""The abstract names that the kernel itself gives to sockets."""
_MESSAGE = struct.Struct('qI44s')
"""struct msghdr: the pointer to an address, its size, and the rest."""
_INT = struct.Struct('i')


class Unix:
    """The handlers of one pod's socket calls. Those for other families than AF_UNIX go on to `others`."""

    def __init__(self, others: Mapping[str, Handler]) -> None:
        self._others = others
        self._names = WhileOpen[bytes, bytes]()
        self.shown = self._names.values
        """The name that the container gave, for each name that the kernel got."""

    def _other(self, t: PodThread) -> Answer:
        handler = self._others.get(t.call)
        return handler(t) if handler else PROCEED

    def create_socket(self, t: PodThread) -> Answer:
        is_audit = t.integer(0) == socket.AF_NETLINK and t.integer(2) == machine.NETLINK_AUDIT
        return machine.audit_socket(t) if is_audit else self._other(t)

    def bind(self, t: PodThread) -> Answer:
        name = _read_name(t, t.arguments[1], t.integer(2))
        if not name:
            return self._other(t)
        if name.startswith(b'\0'):
            self._bind_as(t, _abstract(t, name), name)
            return PROCEED
        node = t.view.find(t, AT_FDCWD, name, False)
        if node.kind:
            return -errno.EADDRINUSE
        rights.check_entry(t, node)
        return self._bind_file(t, node, name)

    def _bind_as(self, t: PodThread, real: bytes, name: bytes) -> None:
        self._names.store(t, t.descriptor(t.integer(0)), real, name)
        _change_address(t, 1, real)

    def _bind_file(self, t: PodThread, node: Node, name: bytes) -> Steps:
        real = node.tree.own(node)
        draft = b''
        if len(real) >= _NAME_BYTES:
            # This variable keeps the descriptor open until the steps end.
            directory = t.container.pod.lender.lend_distinct(node.parent.host)
            real = directory.path + b'/' + node.name
            if len(real) >= _NAME_BYTES:  # even its last part is too long, so it is renamed after the call
                real = draft = b'%s/.socket-%d' % (directory.path, t.tid)
        self._bind_as(t, real, name)
        result = yield PROCEED
        if result == 0:
            if draft:
                os.rename(draft, node.host)
            rights.created(t, node, 0o777 & ~t.process.umask)
        return result

    def _target(self, t: PodThread, name: bytes) -> tuple[bytes, Held | None]:
        """The kernel's name for the socket that a thread addresses, and what has to stay open for that."""
        name = self.shown.get(name, name)  # recvfrom gives the kernel's name
        if name.startswith(b'\0'):
            return _abstract(t, name), None
        node = t.view.find(t, AT_FDCWD, name, True)
        if not node.kind:
            raise failure(errno.ENOENT)
        rights.check(t, node, os.W_OK)
        if len(node.host) < _NAME_BYTES:
            return node.host, None
        held = t.container.pod.lender.lend(os.open(node.host, os.O_PATH))
        return held.path, held

    def connect(self, t: PodThread) -> Answer:
        return self._send(t, at=1)

    def sendto(self, t: PodThread) -> Answer:
        return self._send(t, at=4)

    def _send(self, t: PodThread, at: int) -> Answer:
        name = _read_name(t, t.arguments[at], t.integer(at + 1))
        if not name:
            return self._other(t)
        real, held = self._target(t, name)
        _change_address(t, at, real)
        return held.during_call() if held else PROCEED

    def sendmsg(self, t: PodThread) -> Answer:
        address, size, rest = _MESSAGE.unpack(t.read(t.arguments[1], _MESSAGE.size))
        name = _read_name(t, address, size)
        tail = control.translated(t, rest, lambda message: as_real(t, message))
        if not address and tail != rest:
            t.change(1, t.put(_MESSAGE.pack(0, 0, tail)))
            return PROCEED
        if not name:
            return self._other(t)
        real, held = self._target(t, name)
        t.change(1, t.put(_MESSAGE.pack(t.put(_FAMILY + real), len(_FAMILY + real), tail)))
        return held.during_call() if held else PROCEED

    def get_name(self, t: PodThread) -> Answer:
        return self._correct_name(t) if self.shown else self._other(t)

    def _correct_name(self, t: PodThread) -> Steps:
        fd, address, length = t.arguments[:3]
        [capacity] = _INT.unpack(t.read(length, 4))
        answer = self._other(t)
        assert not isinstance(answer, WithPath | PrecededCall)
        if isinstance(answer, int):
            return answer
        result = (yield from answer) if answer else (yield PROCEED)
        if result or capacity < len(_FAMILY) or t.read(address, len(_FAMILY)) != _FAMILY:
            return result
        [size] = _INT.unpack(t.read(length, 4))
        whole = address
        if size > capacity:  # the real name was cut, but the one to show may fit
            whole = t.put(bytes(size))
            yield InjectedCall(t.call, fd, whole, length)
        name = self.shown.get(_read_name(t, whole, size))
        if name:
            shown = _FAMILY + name + (b'' if name.startswith(b'\0') else b'\0')
            t.write(address, shown.ljust(size, b'\0')[:capacity])
            t.write(length, _INT.pack(len(shown)))
        return 0


def _read_name(t: PodThread, address: int, size: int) -> bytes:
    """The name in the address of a Unix socket; empty for any other address."""
    if not address or not len(_FAMILY) < size <= _ADDRESS_BYTES:
        return b''
    data = t.read(address, size)
    name = data[len(_FAMILY) :] if data.startswith(_FAMILY) else b''
    return name.partition(b'\0')[0] or name


def _abstract(t: PodThread, name: bytes) -> bytes:
    """The kernel's form of an abstract name. The checksum keeps long names apart whose ends are cut."""
    if t.container.settings.host_network or _AUTOMATIC.fullmatch(name):
        return name
    return (b'\0%08x%08x.' % (t.container.pod.tag, zlib.crc32(name)) + name[1:])[:_NAME_BYTES]


def _change_address(t: PodThread, at: int, name: bytes) -> None:
    t.change(at, t.put(_FAMILY + name))
    t.change(at + 1, len(_FAMILY + name))


def getsockopt(t: PodThread) -> Steps:
    """Answer SO_PEERCRED with the ids that the peer sees for itself; for a peer outside the pod, with the caller's."""
    result = yield PROCEED
    if result == 0 and t.read(t.arguments[4], 4) == _INT.pack(UCRED.size):
        pid, uid, _ = UCRED.unpack(t.read(t.arguments[3], UCRED.size))
        if uid == os.geteuid():
            peer = t.container.pod.threads.get(pid, t)
            shown = t.container.pids.shown(pid)
            t.write(t.arguments[3], UCRED.pack(shown, *(ids.effective for ids in peer.user.ids)))
    return result
