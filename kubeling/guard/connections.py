"""Refuses the connections of this process to the user's own cluster, below all client libraries.

Python's audit events show each lookup and connection. Three ways pass no such event, and are wrapped:

- uvloop looks up names and connects in C.
- A client's pool may have a connection that was opened without the guard.
- A TLS connection may lead through a proxy, or to an address from another resolver. Its server name tells where.

The guard sends nothing. It looks up a name only when the guarded code does.
"""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

from .own import Endpoint, OwnCluster, is_on_this_machine, normal_host

_WRAPPERS = '_kubeling_wrappers'


class Guard:
    """The checks for one `OwnCluster`. Each returns if it has no objection."""

    def __init__(
        self,
        own: OwnCluster,
        refuse: Callable[[str], NoReturn],
        make_harmless: Callable[[Mapping[str, str]], dict[str, str]],
    ) -> None:
        """refuse: raises an error. Its argument is a phrase such as "a connection to …".

        make_harmless:  gives the environment for a new process in place of the one that it would get.
        """
        self.own = own
        self.refuse = refuse
        self.make_harmless = make_harmless
        self._leading = {server: server for server in own.servers}
        """The server to which each refused endpoint leads."""
        self._ports = {server.port for server in own.servers}
        self._remote = {server.host: server for server in own.servers if not is_on_this_machine(server.host)}
        """The servers that TLS can tell by their names. It has no port, and test clusters are on this machine too."""

    def check_connection(self, host: object, port: object) -> None:
        if not (isinstance(host, (str, bytes)) and str(port).isdigit()):
            return
        endpoint = Endpoint(normal_host(host), int(str(port)))
        if endpoint in self._leading:
            self.refuse(f'a connection to {self.own.describe(self._leading[endpoint])}')
        if endpoint.host in self._remote:
            self._tell_by_address(self._remote.pop(endpoint.host))

    def _tell_by_address(self, server: Endpoint) -> None:
        """Refuse the ways to a server in place of its name, which another server of its host has too."""
        import socket  # noqa: PLC0415 — the caller has imported it

        self._leading |= dict.fromkeys(self.own.proxies, server)
        try:
            found = socket.getaddrinfo(server.host, None, type=socket.SOCK_STREAM)
        except OSError:  # then the name has to tell
            self._remote[server.host] = server
            return
        for same_host in (one for one in self.own.servers if one.host == server.host):
            self._leading |= {Endpoint(normal_host(str(one[4][0])), same_host.port): same_host for one in found}

    def check_peer(self, connection: Any) -> None:
        try:
            peer = connection.getpeername()
        except OSError:  # it is not connected
            return
        if isinstance(peer, tuple) and peer[1] in self._ports:
            self.check_connection(*peer[:2])

    def check_tls(self, server_name: str | None) -> None:
        server = self._remote.get(normal_host(server_name)) if self._remote and server_name else None
        if server:
            self.refuse(f'a request to {self.own.describe(server)}')

    def check_command(self, arguments: Any, environment: Mapping[Any, Any] | None, cwd: Any = None) -> None:
        is_one_word = isinstance(arguments, (str, bytes, os.PathLike))
        argv = [os.fsdecode(word) for word in ([arguments] if is_one_word else arguments)]
        named = self.own.named_by(
            argv, environment_as_text(os.environ if environment is None else environment), os.fsdecode(cwd or '')
        )
        if named:
            self.refuse(f'the command {os.path.basename(argv[0].partition(" ")[0])} with {named}')


Current = Callable[[], 'Guard | None']
"""Returns the guard that applies to the calling thread."""


def environment_as_text(environment: Mapping[Any, Any]) -> dict[str, str]:
    """An environment as text. `subprocess` also takes bytes and paths."""
    return {os.fsdecode(name): os.fsdecode(value) for name, value in environment.items()}


def wrap(owner: object, name: str, wrapper: Callable[..., Any]) -> None:
    """Let `wrapper` take the calls of a function, unless it does so already. Its first argument is the original."""
    original = getattr(owner, name, None)
    wrappers = getattr(original, '__dict__', {}).get(_WRAPPERS, ())  # a Mock would make up the attribute
    if original is None or wrapper in wrappers:
        return

    @functools.wraps(original)
    def call(*args: Any, **options: Any) -> Any:
        return wrapper(original, *args, **options)

    setattr(call, _WRAPPERS, (*wrappers, wrapper))
    setattr(owner, name, call)


class ConnectionHooks:
    """Shows the connections of this process to the current guard."""

    def __init__(self, current: Current) -> None:
        self._guard = current
        self.events: dict[str, Callable[..., None]] = {
            'socket.getaddrinfo': self._on_lookup,
            'socket.connect': self._on_connect,
        }

    def wrap_libraries(self) -> None:
        ssl = sys.modules.get('ssl')
        for name, method in (('SSLSocket', 'send'), ('SSLSocket', 'write'), ('SSLObject', 'write')):
            wrap(getattr(ssl, name, None), method, self._write_tls)
        for method in ('send', 'sendall', 'sendmsg'):
            wrap(getattr(sys.modules.get('socket'), 'socket', None), method, self._write)
        loop_class = getattr(sys.modules.get('uvloop'), 'Loop', None)
        wrap(loop_class, 'create_connection', self._connect_uvloop)
        wrap(loop_class, 'getaddrinfo', self._look_up_uvloop)

    def _on_lookup(self, host: object, port: object, *_: object) -> None:
        guard = self._guard()
        # A server looks up a local address before it listens there. A client's connection to one is checked later.
        if guard and isinstance(host, (str, bytes)) and not is_on_this_machine(normal_host(host)):
            guard.check_connection(host, port)

    def _on_connect(self, connecting: Any, address: object) -> None:
        guard = self._guard()
        if guard and isinstance(address, tuple):
            self.wrap_libraries()
            try:
                guard.check_connection(*address[:2])
            except Exception:
                connecting.close()  # callers do that only after an OSError
                raise

    def _write_tls(self, write: Callable[..., int], connection: Any, *args: Any, **options: Any) -> int:
        guard = self._guard()
        if guard:
            guard.check_tls(connection.server_hostname)
        return self._write(write, connection, *args, **options)

    def _write(self, write: Callable[..., int], connection: Any, *args: Any, **options: Any) -> int:
        guard = self._guard()
        if guard and hasattr(connection, 'getpeername'):
            guard.check_peer(connection)
        return write(connection, *args, **options)

    def _connect_uvloop(
        self,
        connect: Callable[..., Any],
        loop: object,
        protocol_factory: object,
        host: object = None,
        port: object = None,
        **options: Any,
    ) -> Any:
        guard = self._guard()
        if guard:
            guard.check_connection(host, port)
        return connect(loop, protocol_factory, host, port, **options)

    def _look_up_uvloop(
        self, look_up: Callable[..., Any], loop: object, host: object, port: object, **options: Any
    ) -> Any:
        self._on_lookup(host, port)
        return look_up(loop, host, port, **options)
