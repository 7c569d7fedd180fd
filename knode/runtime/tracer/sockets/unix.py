"""Unix sockets: their paths lie in the container, and their abstract names belong to the pod.

An address has room for 108 bytes. A longer path of the machine is reached through a descriptor of the thread.
Source: unix(7).
"""

import errno
import itertools
import os
import re
import socket
import struct
import zlib
from collections.abc import Callable, Mapping
from functools import partial

from kcore.tracing.answers import PROCEED, Answer, InjectedCall, PrecededCall, Steps, WithPath
from kcore.tracing.system import AT_FDCWD, O_PATH, failure
from knode.node.linux import host
from knode.runtime.tracer.files import handing, rights
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.processes import machine
from knode.runtime.tracer.sockets import control
from knode.runtime.tracer.sockets.credentials import UCRED, as_real
from knode.runtime.tracer.sockets.known import WhileOpen, descriptors_of
from knode.runtime.tracer.threads import Handler, PodThread

_FAMILY = struct.pack('H', socket.AF_UNIX)
_NAME_BYTES = 108
_ADDRESS_BYTES = len(_FAMILY) + _NAME_BYTES
_AUTOMATIC = re.compile(rb'\0[0-9a-f]{5}')
"""The abstract names that the kernel itself gives to sockets."""
_MESSAGE = struct.Struct('qI44s')
"""struct msghdr: the pointer to an address, its size, and the rest."""
_IN_VECTOR = struct.Struct('qI44s8x')
"""The same in a struct mmsghdr."""
_MESSAGES_MAX = 1024
"""UIO_MAXIOV, the most messages that one call sends."""
_ONLY_PATH = O_PATH | os.O_CLOEXEC
_INT = struct.Struct('i')


class Unix:
    """The handlers of one pod's socket calls. Those for other families than AF_UNIX go on to `others`."""

    def __init__(self, others: Mapping[str, Handler]) -> None:
        self._others = others
        self._drafts = itertools.count()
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
        name = read_name(t, t.arguments[1], t.integer(2))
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
        directory = -1
        if len(real) >= _NAME_BYTES:
            directory = yield from handing.open_file(t, node.parent, _ONLY_PATH)
            start = handing.path_of(t, directory) + b'/'
            while self.shown.get(start + node.name, name) != name:  # a socket in another directory has this name
                start += b'/'
            real = start + node.name
            if len(real) >= _NAME_BYTES:  # even that is too long, so it is renamed after the call
                draft = b'.socket-%d-%d' % (t.tid, next(self._drafts))
                real = handing.path_of(t, directory) + b'/' + draft
        self._bind_as(t, real, name)
        result = yield PROCEED
        if result == 0:
            if draft:
                path = pinned.entry(node)
                os.rename(os.path.join(os.path.dirname(path), draft), path)
            rights.created(t, node, 0o777 & ~t.process.umask)
        if directory >= 0:
            yield InjectedCall('close', directory)
        return result

    def _addressed(self, t: PodThread, name: bytes, point: Callable[[bytes], None]) -> Steps | None:
        """Make a call for the socket that a thread names. point: gives that call the kernel's name for it."""
        name = self.shown.get(name, name)  # recvfrom gives the kernel's name
        if name.startswith(b'\0'):
            point(_abstract(t, name, is_peer=True))
            return PROCEED
        node = t.view.find(t, AT_FDCWD, name, True)
        if not node.kind:
            raise failure(errno.ENOENT)
        rights.check(t, node, os.W_OK)
        if len(node.host) >= _NAME_BYTES or node.host.startswith(t.container.pod.descriptors):
            return _through_descriptor(t, node, point)
        point(node.host)
        return PROCEED

    def connect(self, t: PodThread) -> Answer:
        return self._send(t, at=1)

    def sendto(self, t: PodThread) -> Answer:
        return self._send(t, at=4)

    def _send(self, t: PodThread, at: int) -> Answer:
        name = read_name(t, t.arguments[at], t.integer(at + 1))
        return self._addressed(t, name, partial(_change_address, t, at)) if name else self._other(t)

    def sendmsg(self, t: PodThread) -> Answer:
        address, size, rest = _MESSAGE.unpack(t.read(t.arguments[1], _MESSAGE.size))
        name = read_name(t, address, size)
        tail = control.translated(t, rest, lambda message: as_real(t, message))
        if not address and tail != rest:
            t.change(1, t.put(_MESSAGE.pack(0, 0, tail)))
            return PROCEED
        if not name:
            return self._other(t)
        return self._addressed(t, name, lambda real: t.change(1, t.put(_header(t, real, tail))))

    def sendmmsg(self, t: PodThread) -> Answer:
        """Send the messages before the first with an address, or only that one. The caller sends the rest again."""
        count = min(t.arguments[2] & 0xFFFFFFFF, _MESSAGES_MAX)
        headers = t.read_some(t.arguments[1], count * _IN_VECTOR.size) if count else b''
        messages = _IN_VECTOR.iter_unpack(headers[: len(headers) - len(headers) % _IN_VECTOR.size])
        for place, (address, size, rest) in enumerate(messages):
            if address and place:
                t.change(2, place)
                break
            if address:
                name = read_name(t, address, size)
                return self._send_first(t, name, rest) if name else self._other(t)
        return PROCEED

    def _send_first(self, t: PodThread, name: bytes, rest: bytes) -> Steps:
        tail = control.translated(t, rest, lambda message: as_real(t, message))
        copy = t.put(bytes(_IN_VECTOR.size))
        t.change(1, copy)
        t.change(2, 1)
        steps = self._addressed(t, name, lambda real: t.write(copy, _header(t, real, tail)))
        result = (yield from steps) if steps else (yield PROCEED)
        if result == 1:  # the length of the message follows its header
            t.write(t.arguments[1] + _MESSAGE.size, t.read(copy + _MESSAGE.size, _INT.size))
        return result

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
        name = self.shown.get(read_name(t, whole, size))
        if name:
            shown = _FAMILY + name + (b'' if name.startswith(b'\0') else b'\0')
            t.write(address, shown.ljust(size, b'\0')[:capacity])
            t.write(length, _INT.pack(len(shown)))
        return 0


def read_name(t: PodThread, address: int, size: int) -> bytes:
    """The name in the address of a Unix socket; empty for any other address."""
    if not address or not len(_FAMILY) < size <= _ADDRESS_BYTES:
        return b''
    data = t.read(address, size)
    name = data[len(_FAMILY) :] if data.startswith(_FAMILY) else b''
    return name.partition(b'\0')[0] or name


def _through_descriptor(t: PodThread, node: Node, point: Callable[[bytes], None]) -> Steps:
    fd = yield from handing.open_file(t, node, _ONLY_PATH)
    point(handing.path_of(t, fd))
    result = yield PROCEED
    yield InjectedCall('close', fd)
    return result


def _header(t: PodThread, real: bytes, tail: bytes) -> bytes:
    return _MESSAGE.pack(t.put(_FAMILY + real), len(_FAMILY + real), tail)


def _abstract(t: PodThread, name: bytes, *, is_peer: bool = False) -> bytes:
    """The kernel's form of an abstract name. The checksum keeps long names apart whose ends are cut."""
    container = t.container
    if container.settings.host_network:
        return name
    if _AUTOMATIC.fullmatch(name) and (not (is_peer and container.is_confined) or _is_bound_in_pod(t, name)):
        return name
    return (b'\0%08x%08x.' % (container.pod.tag, zlib.crc32(name)) + name[1:])[:_NAME_BYTES]


def _is_bound_in_pod(t: PodThread, name: bytes) -> bool:
    """Whether the sockets with an automatic name are the pod's. Each type of socket has its own names."""
    inodes = re.findall(rb' (\d+) @%s$' % name[1:], host.read_file('/proc/net/unix'), re.MULTILINE)
    return {b'socket:[%s]' % inode for inode in inodes} <= {label for label, _ in descriptors_of(t.container.pod)}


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
