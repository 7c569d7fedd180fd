"""Refuses the connections of this process to the user's own cluster, below all client libraries.

Python's audit events show each lookup, connection and new process. Three ways pass no such event, and are wrapped:

- uvloop looks up names and connects in C.
- A client's pool may have a connection that was opened without the guard.
- A TLS connection may lead through a proxy, or to an address from another resolver. Its server name tells where.

The guard sends nothing, and looks up no name.
"""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

from .own import ALLOW_VARIABLE, Endpoint, OwnCluster, is_on_this_machine, normal_host

_WRAPPERS = '_kubeling_wrappers'


class Guard:
    """The checks for one `OwnCluster`. Each returns if it has no objection."""

    def __init__(self, own: OwnCluster, refuse: Callable[[str], NoReturn]) -> None:
        """refuse: raises an error. Its argument is a phrase such as "a connection to …"."""
        self.own = own
        self._refuse = refuse
        self._ports = {server.port for server in own.servers}
        self._remote = {server.host: server for server in own.servers if not is_on_this_machine(server.host)}
        """The servers that TLS can tell by their names. It has no port, and test clusters are on this machine too."""

    def check_connection(self, host: object, port: object) -> None:
        if not (isinstance(host, (str, bytes)) and str(port).isdigit()):
            return
        endpoint = Endpoint(normal_host(host), int(str(port)))
        if endpoint in self.own.servers:
            self._refuse(f'a connection to {self.own.describe(endpoint)}')
        self._remote.pop(endpoint.host, None)  # the host has another server, so its name no longer tells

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
            self._refuse(f'a request to {self.own.describe(server)}')

    def check_command(self, arguments: Any, environment: Mapping[Any, Any] | None, cwd: Any = None) -> None:
        is_one_word = isinstance(arguments, (str, bytes, os.PathLike))
        argv = [os.fsdecode(word) for word in ([arguments] if is_one_word else arguments)]
        named = self.own.named_by(
            argv, environment_as_text(os.environ if environment is None else environment), os.fsdecode(cwd or '')
        )
        if named:
            self._refuse(f'the command {os.path.basename(argv[0].split()[0])} with {named}')


Current = Callable[[], 'Guard | None']
"""Returns the guard that applies to the calling thread."""


def environment_as_text(environment: Mapping[Any, Any]) -> dict[str, str]:
    """An environment as text. `subprocess` also takes bytes and paths."""
    return {os.fsdecode(name): os.fsdecode(value) for name, value in environment.items()}


def wrap(owner: object, name: str, wrapper: Callable[..., Any]) -> None:
    """Let `wrapper` take the calls of a function, unless it does so already. Its first argument is the original."""
    original = getattr(owner, name, None)
    wrappers = getattr(original, _WRAPPERS, ())
    if original is None or wrapper in wrappers:
        return

    @functools.wraps(original)
    def call(*args: Any, **options: Any) -> Any:
        return wrapper(original, *args, **options)

    setattr(call, _WRAPPERS, (*wrappers, wrapper))
    setattr(owner, name, call)


class GuardHooks:
    """Shows the connections and commands of this process to the current guard. Python cannot remove an audit hook."""

    def __init__(self, current: Current) -> None:
        self._current = current
        handlers: dict[str, Callable[..., None]] = {
            'socket.__new__': lambda *_: self.wrap_libraries(),
            'socket.getaddrinfo': self._on_lookup,
            'socket.connect': self._on_connect,
            'subprocess.Popen': lambda _, argv, cwd, environment: self._on_command(argv, environment, cwd),
            'os.exec': lambda _, argv, environment: self._on_command(argv, environment),
            'os.posix_spawn': lambda _, argv, environment: self._on_command(argv, environment),
            'os.system': lambda line: self._on_command(line, None),
        }

        def audit(event: str, args: tuple[Any, ...]) -> None:
            if event in handlers:
                handlers[event](*args)

        sys.addaudithook(audit)

    def _guard(self) -> Guard | None:
        guard = self._current()
        return None if guard is None or os.environ.get(ALLOW_VARIABLE) else guard

    def wrap_libraries(self) -> None:
        """Wrap the libraries that have been imported. Importing them here would slow down every child process."""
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

    def _on_command(self, argv: object, environment: Mapping[Any, Any] | None, cwd: object = None) -> None:
        guard = self._guard()
        if guard:
            guard.check_command(argv, environment, cwd)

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
