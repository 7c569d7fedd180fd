"""The seccomp filter of a test's child processes, and the answers to the calls that it holds. Linux only.

It holds each call that can name an address. Most go on unchanged.
"""

import errno
import fcntl
import os
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress

from kcore.ip import Family
from kcore.tracing import notifications, seccomp, system
from kcore.tracing.notifications import Notification
from knode.node.linux import sockaddr
from kubeling.guard.addresses import door, doorman, routing, threads

_MESSAGE_NAME = struct.Struct('QI')
"""The start of struct msghdr: the pointer to an address, and its size."""
_MMSGHDR_BYTES = 64
_MESSAGES_MAX = 1024
"""UIO_MAXIOV, the most messages that sendmmsg(2) takes."""
_WITH_ADDRESS = ('connect', 'sendmsg', 'sendmmsg')
_SET_FLAGS = 0x40082104
_SYNC_WAKE_UP = 1
"""The request and the flag that let a caller and its answer take turns on one CPU. Source: linux/seccomp.h."""
_INT = 0xFFFFFFFF
_NAMESPACES = ('mnt', 'net', 'pid', 'user')
_IDENTITY = (b'Uid', b'Gid', b'Groups', b'CapEff')


def install(*rules: bytes) -> int:
    """Filter the calling thread and all that it starts. Returns the descriptor for `serve`. Raises OSError.

    rules:  hold further calls.
    """
    if system.status_field(os.getpid(), b'Seccomp_filters') < 0:
        raise OSError(errno.ENOSYS, 'the filter needs Linux 5.9')
    whole = seccomp.build_filter(
        seccomp.filter_rule(_WITH_ADDRESS, seccomp.NOTIFY),
        seccomp.answer_if_given('sendto', 4, seccomp.NOTIFY),
        seccomp.answer_if('fcntl', {0: door.NUMBER}, seccomp.NOTIFY),
        seccomp.filter_rule(['io_uring_setup'], seccomp.ERRNO | errno.ENOSYS),  # its work would pass no filter
        *rules,
        foreign=seccomp.ALLOW,
    )
    try:
        return notifications.filter_thread(whole)
    except PermissionError:  # only root may filter programs that can still gain privileges
        system.call('prctl', system.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
        return notifications.filter_thread(whole)


def serve(listener: int, answer_other: Callable[[Notification], None]) -> None:
    """Answer the calls for ever. answer_other: for those of the further rules; its OSError is the answer."""
    with suppress(OSError):  # before Linux 6.6
        fcntl.ioctl(listener, _SET_FLAGS, _SYNC_WAKE_UP)
    while True:
        with suppress(FileNotFoundError, InterruptedError):  # the caller has been interrupted or killed
            call = Notification(listener)
            if call.call == 'fcntl':
                _answer_safely(_give_door, call)
            elif call.call not in {*_WITH_ADDRESS, 'sendto'}:
                _answer_safely(answer_other, call)
            elif routing.has_had_targets() and (found := _concerned(call)):
                threads.start(_answer_safely, _lead, call, *found)  # a pod may be slow to accept
            else:
                call.leave_to_kernel()


def _answer_safely(answer: Callable[..., None], call: Notification, *args: object) -> None:
    """A call that got no answer would wait for ever."""
    try:
        answer(call, *args)
    except Exception as e:
        with suppress(FileNotFoundError):
            call.answer(error=getattr(e, 'errno', None) or errno.EIO)
        if not isinstance(e, OSError):
            raise


def _concerned(call: Notification) -> tuple[Family, str, int] | None:
    """The first destination of a call that may be a cluster's. A process with a network of its own has none."""
    with suppress(OSError):  # the kernel refuses a bad pointer itself, and does not let us read every process
        for pointer, size in _addresses(call):
            data = system.read_memory(call.tid, pointer, min(size, sockaddr.BYTES_MAX)) if pointer else b''
            family = sockaddr.family_in(data)
            if family and routing.concerns(*(endpoint := sockaddr.decode(family, data))) and _shares(call.tid, 'net'):
                return family, *endpoint
    return None


def _addresses(call: Notification) -> Iterator[tuple[int, int]]:
    """The pointer to each address of a call, and its size. Raises OSError."""
    _, pointer, size, _, *of_sendto = call.arguments
    if call.call == 'connect':
        yield pointer, size & _INT
    elif call.call == 'sendto':
        yield of_sendto[0], of_sendto[1] & _INT
    else:
        for number in range(min(size & _INT, _MESSAGES_MAX) if call.call == 'sendmmsg' else 1):
            name = system.read_memory(call.tid, pointer + number * _MMSGHDR_BYTES, _MESSAGE_NAME.size)
            yield _MESSAGE_NAME.unpack(name)


def _lead(call: Notification, family: Family, host: str, port: int) -> None:
    descriptor = call.arguments[0] & _INT
    kind = notifications.socket_kind(call.tid, descriptor)
    own_port = routing.route(kind, host, port)
    if own_port is None:
        call.leave_to_kernel()
    elif own_port == door.REFUSED or call.call != 'connect':
        call.answer(error=errno.ECONNREFUSED)
    else:
        _connect(call, descriptor, family, sockaddr.encode(family, ('127.0.0.1', own_port)))
        call.answer()


def _connect(call: Notification, descriptor: int, family: Family, address: bytes) -> None:
    """Connect the caller's socket to another address. Raises OSError, also for a connection in progress."""
    try:
        theirs = call.take(descriptor)
    except PermissionError:  # Docker refuses that. A new socket lacks the old one's options.
        with socket.socket(family.domain) as new:
            new.setblocking(True)
            system.call('connect', new.fileno(), address, len(address))
            call.replace(descriptor, new.fileno())
        return
    try:
        system.call('connect', theirs, address, len(address))
    finally:
        os.close(theirs)


def _give_door(call: Notification) -> None:
    if not _may_leave(call.tid):
        raise system.failure(errno.EBADF)
    with doorman.new_door() as theirs:
        call.answer(call.give(theirs.fileno()))


def _may_leave(tid: int) -> bool:
    """Whether a thread differs from this process only by the filter, so that a door opens no other sandbox."""
    own = os.getpid()
    filters = [system.status_field(one, b'Seccomp_filters') for one in (own, tid)]
    has_same_root = os.path.samefile(f'/proc/{tid}/root', '/')
    has_same_namespaces = all(_shares(tid, name) for name in _NAMESPACES)
    return filters[1] == filters[0] + 1 and has_same_root and has_same_namespaces and _identity(tid) == _identity(own)


def _shares(tid: int, namespace: str) -> bool:
    return os.readlink(f'/proc/{tid}/ns/{namespace}') == os.readlink(f'/proc/self/ns/{namespace}')


def _identity(tid: int) -> list[bytes]:
    with open(f'/proc/{tid}/status', 'rb') as status:
        return [line for line in status if line.partition(b':')[0] in _IDENTITY]
