"""The calls that carry a socket address, and the pod's host name.

A pod listens at free ports of the loopback address in place of those that it asks for. It reaches only localhost, and
the test's name server. This keeps accidents on the machine; it is no isolation.
Any other command asks the test where a connection to a private address of its cluster goes.
"""

import errno
import socket
import struct

from kcore.ip import IPV6, Family, join_address
from kcore.tracing import seccomp
from kcore.tracing.answers import PROCEED, Answer, InjectedCall, Steps
from kcore.tracing.notifications import socket_kind
from kcore.tracing.system import UTS_FIELD_BYTES
from knode.node.linux import sockaddr
from knode.node.linux.loopback import Endpoint
from kubeling.guard.addresses import door
from kubeling.lockstep.contract import API_HOST, MonitorPlan, Report
from kubeling.lockstep.threads import CommandThread, Handler

_LOCALHOST = '127.0.0.1'
_LOCAL = (_LOCALHOST, '::1', '0.0.0.0', '::')  # noqa: S104 — as a destination it means localhost
_DNS_PORT = 53
_RESOLVERS = (b'/run/nscd/', b'/run/systemd/resolve/', b'/run/avahi-daemon/')
"""Where the sockets of the daemons are that look up names for the C library."""
_ADDRESS_BYTES_MAX = 128
_INT = struct.Struct('i')
_MESSAGE_NAME = struct.Struct('Qi')
"""The start of struct msghdr: the pointer to an address, and its size."""


class Network:
    """The command's sockets. Without a pod they are only reported."""

    def __init__(self, plan: MonitorPlan, report: Report) -> None:
        self._plan = plan
        self._report = report
        self._bound: dict[int, Endpoint] = {}
        """The real endpoint of each port that the pod has bound."""
        self.calls: dict[str, Handler] = {'connect': self._connect}
        self._door = socket.socket(fileno=plan.door) if plan.door else None
        if plan.hostname:
            self.calls |= {'bind': self._bind, 'uname': self._uname}
        if plan.hostname or plan.door:
            self.calls |= dict.fromkeys(('sendto', 'sendmsg', 'sendmmsg'), self._send)

    def rules(self) -> list[bytes]:
        """Seccomp rules that decide some of the `calls` by their arguments."""
        return [seccomp.answer_if_given('sendto', 4, seccomp.TRACE)] if 'sendto' in self.calls else []

    def _uname(self, t: CommandThread) -> Steps:
        result = yield PROCEED
        t.write(t.arguments[0] + UTS_FIELD_BYTES, self._plan.hostname.encode()[: UTS_FIELD_BYTES - 1] + b'\0')
        return result

    def _bind(self, t: CommandThread) -> Answer:
        data = _address(t, *t.arguments[1:3])
        family = sockaddr.family_in(data)
        return self._bind_free_port(t, family, *sockaddr.decode(family, data)) if family else PROCEED

    def _bind_free_port(self, t: CommandThread, family: Family, host: str, port: int) -> Steps:
        _change_address(t, family, (host if host == '::1' else _LOCALHOST, 0))
        result = yield PROCEED
        if result == -errno.EINVAL and family is IPV6:  # the socket is for IPv6 only
            data = sockaddr.encode(family, ('::1', 0))
            result = yield InjectedCall('bind', t.arguments[0], t.put(data), len(data))
        if result == 0 and port:
            real = sockaddr.decode(family, t.read((yield from _adopt(t)), sockaddr.BYTES_MAX))
            if real[0] == _LOCALHOST or port not in self._bound:
                self._bound[port] = real
                self._report('bound', (port, *real))
        return result

    def _connect(self, t: CommandThread) -> Answer:
        data = _address(t, *t.arguments[1:3])
        family = sockaddr.family_in(data)
        if family is None:
            is_lookup = self._plan.hostname and any(folder in data for folder in _RESOLVERS)
            return -errno.ENOENT if is_lookup else PROCEED
        host, port = sockaddr.decode(family, data)
        if port not in self._bound and self._is_own_cluster(host, port):
            self._report('own cluster', (host, port))
            return -errno.ECONNREFUSED
        real = self._destination(host, port) if self._plan.hostname else self._routed(t, host, port)
        if not real:
            return -errno.ECONNREFUSED
        if real != (host, port):
            _change_address(t, family, real)
        return self._dial(t, family)

    def _routed(self, t: CommandThread, host: str, port: int) -> Endpoint | None:
        """The real endpoint for one that a command without a pod dials; None if it is refused."""
        if self._door is None or host in _LOCAL:
            return host, port
        own_port = door.ask(self._door, 'route', socket_kind(t.tid, t.arguments[0] & 0xFFFFFFFF), host, port)
        if own_port == door.REFUSED:
            return None
        return (host, port) if own_port is None else (_LOCALHOST, own_port)

    def _is_own_cluster(self, host: str, port: int) -> bool:
        own_hosts = [own_host for own_host, own_port in self._plan.own_servers if own_port == port]
        if not own_hosts or (host == API_HOST and self._plan.hostname):
            return False
        from kubeling.guard.own import normal_host  # noqa: PLC0415 — most commands never dial such a port

        return normal_host(host) in own_hosts

    def _dial(self, t: CommandThread, family: Family) -> Steps:
        result = yield PROCEED
        if result in {0, -errno.EINPROGRESS}:
            self._report('dialled', sockaddr.decode(family, t.read((yield from _adopt(t)), sockaddr.BYTES_MAX))[1])
        return result

    def _send(self, t: CommandThread) -> Answer:
        if t.call == 'sendto':
            data = _address(t, *t.arguments[4:6])
        else:
            data = _address(t, *_MESSAGE_NAME.unpack(t.read(t.arguments[1], _MESSAGE_NAME.size)))
        family = sockaddr.family_in(data)
        if family is None:
            return PROCEED
        host, port = sockaddr.decode(family, data)
        if not self._plan.hostname:
            return PROCEED if self._routed(t, host, port) == (host, port) else -errno.ECONNREFUSED
        if host in _LOCAL and port != _DNS_PORT:
            return PROCEED
        self._report('refused', join_address(host, port))
        return -errno.ECONNREFUSED

    def _destination(self, host: str, port: int) -> Endpoint | None:
        """The real endpoint for one that the pod dials; None if it is refused."""
        if host == API_HOST:
            return _LOCALHOST, self._plan.api_port
        if port == _DNS_PORT:
            return _LOCALHOST, self._plan.dns_port
        if host in _LOCAL:
            return self._bound.get(port, (host, port))
        self._report('refused', join_address(host, port))
        return None


def _address(t: CommandThread, pointer: int, size: int) -> bytes:
    size = min(size & 0xFFFFFFFF, _ADDRESS_BYTES_MAX)
    return t.read(pointer, size) if pointer and size else b''


def _change_address(t: CommandThread, family: Family, endpoint: Endpoint) -> None:
    data = sockaddr.encode(family, endpoint)
    t.change(1, t.put(data))
    t.change(2, len(data))


def _adopt(t: CommandThread) -> Steps:
    """Return a pointer to the own address of the call's socket, and turn off Nagle's algorithm.

    That algorithm would hold back data for some real time, while the command seems to wait.
    """
    descriptor = t.arguments[0]
    yield InjectedCall('setsockopt', descriptor, socket.IPPROTO_TCP, socket.TCP_NODELAY, t.put(_INT.pack(1)), _INT.size)
    name = t.put(bytes(sockaddr.BYTES_MAX))
    yield InjectedCall('getsockname', descriptor, name, t.put(_INT.pack(sockaddr.BYTES_MAX)))
    return name
