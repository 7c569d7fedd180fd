"""Turns the table of `calls` into the handlers of one pod, and into the seccomp filter that stops their calls."""

import errno
from collections.abc import Callable, Mapping
from types import MethodType

from kcore.tracing import seccomp
from kcore.tracing.answers import Answer
from kcore.tracing.registers import CALL_BYTES
from kcore.tracing.seccomp import ERRNO, TRACE
from kcore.tracing.syscalls import AARCH64
from knode.runtime.tracer import calls
from knode.runtime.tracer.ipc_objects import IpcObjects
from knode.runtime.tracer.loader import launcher
from knode.runtime.tracer.processes.ipc import Ipc
from knode.runtime.tracer.processes.pids import Ioctls
from knode.runtime.tracer.rows import always
from knode.runtime.tracer.sockets import devices
from knode.runtime.tracer.sockets.addresses import PodView
from knode.runtime.tracer.sockets.inet import Connections
from knode.runtime.tracer.sockets.messages import Messages
from knode.runtime.tracer.sockets.router import Router
from knode.runtime.tracer.sockets.tables import SocketTables
from knode.runtime.tracer.sockets.unix import Unix
from knode.runtime.tracer.threads import Content, Handler

_MISSING = ERRNO | errno.ENOSYS
_FREE = {'openat', *(row.name for row in calls.SOCKETS)} - {'ioctl'}
"""The calls that the launcher's own instructions make without a stop. A program can use these instructions too."""
_TRACE_ANYWHERE = TRACE | 1
"""The kernel ignores this bit, and `seccomp.untraced_at` leaves such a rule as it is."""
_IN_FILTER_ORDER = sorted(calls.ROWS, key=lambda row: row.stops is always)
"""Rows with a condition come first. Their calls, such as send, mostly pass, and should do so after few comparisons."""


class _Plan:
    """The filter and the handlers of all pods that lack the same parts."""

    def __init__(self, *lacking: type) -> None:
        self.functions: dict[int, tuple[str, Handler]] = {}
        self.methods: list[tuple[int, str, Callable[..., Answer], type]] = []
        """The number, name and handler of each call that a part of the pod serves, and the class of that part."""
        rules = []
        for row in _IN_FILTER_ORDER:
            number = row.aarch64 if AARCH64 else row.x86_64
            if number is None:
                continue
            stop = TRACE if row.name in _FREE else _TRACE_ANYWHERE
            if row.fails:
                rules.append(row.fails(number))
            if row.handler is None:
                rules.append(seccomp.filter_rule([number], _MISSING))
            elif row.of is None:
                self.functions[number] = row.name, row.handler
                rules.append(row.stops(number, stop))
            elif row.of not in lacking:
                self.methods.append((number, row.name, row.handler, row.of))
                rules.append(row.stops(number, stop))
        program = seccomp.build_filter(*rules, seccomp.answer_newer(calls.NEWEST, _MISSING), foreign=_MISSING)
        self.filter = seccomp.untraced_at(program, *(address + CALL_BYTES for address in launcher.FREE_CALLS))


# These are made at the import, so that all tracers share them. A fork that reads a Python object copies its page.
_ON_OWN_NETWORK = _Plan()
_ON_MACHINE_NETWORK = _Plan(Connections, Messages)


class Dispatch:
    """The `table` of one pod's handlers, and the `filter` for its processes."""

    def __init__(self, network: object, objects: IpcObjects) -> None:
        ipc = self.ipc = Ipc(objects)
        socket_parts, network_files = _socket_parts(network)
        parts = {type(part): part for part in (ipc, *socket_parts)}
        self.generated: dict[bytes, Content] = ipc.generated() | network_files
        """The value for `Pod.generated`."""
        plan = _ON_OWN_NETWORK if Connections in parts else _ON_MACHINE_NETWORK
        self.filter = plan.filter
        self.table = dict(plan.functions)
        for number, name, method, owner in plan.methods:
            self.table[number] = name, MethodType(method, parts[owner])


def _socket_parts(network: object) -> tuple[list[object], dict[bytes, Content]]:
    """The objects that handle a pod's sockets, and the files that describe its network.

    On the machine's network, only Unix sockets need a handler.
    """
    if not isinstance(network, Mapping):
        return [Unix({}), Ioctls(None)], {}
    view = PodView(network)
    connections = Connections(view, Router(view, network.get('routes', ''), network.get('policies', '')))
    messages = Messages(connections)
    of_other_families: dict[str, Handler] = {
        'socket': messages.create_socket,
        'bind': connections.bind,
        'connect': connections.connect,
        'getsockname': connections.getsockname,
        'getpeername': connections.getpeername,
        'sendto': messages.sendto,
        'sendmsg': messages.sendmsg,
        'sendmmsg': messages.sendmmsg,
    }
    unix = Unix(of_other_families)
    files = SocketTables(connections, unix).generated() | devices.generated(messages.interfaces)
    return [unix, Ioctls(messages.ioctl), connections, messages], files
