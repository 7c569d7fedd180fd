"""The shim's side of `shim.sock`: accepts agents, dispatches their requests, sends them events.

Protocol: one JSON object a line. Requests carry `id` and `op`, answers repeat `id`, events carry `event`.
"""

import os
import select
import socket
from collections.abc import Callable
from typing import Any

from knode.runtime.shim.client import Client
from knode.runtime.shim.container import Record
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.sandbox import StartError

CLIENTS_MAX = 64
"""Most simultaneous connections; further ones are closed. Each exec session holds one."""


class BadRequest(Exception):
    """The agent asked for something impossible; the text goes back to it."""


class Server:
    """Serves the shim's socket."""

    def __init__(self, loop: Loop, listener: socket.socket, operations: object, left: Callable[[Client], None]) -> None:
        """operations: has a method `op_NAME` for each request. left: called when a connection has ended."""
        self._loop = loop
        self._listener = listener
        self._operations = operations
        self._left = left
        self._clients: dict[int, Client] = {}
        loop.watch(listener.fileno(), lambda _: self._accept())

    def serve(self, client: Client) -> None:
        self._clients[client.fd] = client
        self._loop.watch(client.fd, lambda events: self._on_client(client, events))
        client.on_backlog = lambda waiting: self._loop.watch_writable(client.fd, waiting)

    def publish(self, record: Record, *, but: Client | None = None) -> None:
        for client in [c for c in self._clients.values() if c is not but]:
            client.send({'event': 'container', 'record': record})
            if client.broken:
                self._drop(client)

    def flush(self) -> None:
        for client in self._clients.values():
            client.flush_blocking()

    def _accept(self) -> None:
        sock, _ = self._listener.accept()
        if len(self._clients) >= CLIENTS_MAX:
            sock.close()
        else:
            self.serve(Client(sock))

    def _on_client(self, client: Client, events: int) -> None:
        if events & select.POLLOUT:
            client.flush()
        if events & (select.POLLIN | select.POLLHUP | select.POLLERR):
            for request, fds in client.receive():
                self._answer(client, request, fds)
        if client.broken:
            self._drop(client)

    def _drop(self, client: Client) -> None:
        if self._clients.pop(client.fd, None) is not None:
            self._loop.unwatch(client.fd)
            client.close()
            self._left(client)

    def _answer(self, client: Client, request: dict[str, Any], fds: list[int]) -> None:
        try:
            call = getattr(self._operations, f'op_{request["op"]}', None)
            if call is None:
                raise BadRequest(f'unknown operation {request["op"]!r}')
            client.send({'id': request['id'], 'ok': call(client, request, fds)})
        except (BadRequest, StartError) as e:
            client.send({'id': request['id'], 'error': str(e)})
        except Exception as e:  # the shim must outlive any single mistake
            client.send({'id': request['id'], 'error': f'{type(e).__name__}: {e}'})
        finally:
            for fd in fds:
                os.close(fd)
