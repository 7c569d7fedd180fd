"""Notices the clients that took a connection to the proxy for proof of an open port, as `nc -z` does.

The proxy accepts a client before it dials the backend. If the backend refuses, a client that sends or waits gets a
reset, and so fails as it does behind kube-proxy. Only one that leaves at once has seen a port open that is closed.
"""

import socket
import struct
from collections.abc import Callable

from kcore.env.readiness import watch_readable
from knode.network.proxy.sockets import abort
from knode.network.proxy.work import Work

SCAN_S = 0.25
"""A client that closes within this time, and has sent nothing, has not waited for the server."""
_TCP_INFO = struct.Struct('=52xII')
"""Of struct tcp_info: the milliseconds since the last data, or else since the handshake; and since the last ACK."""


def reset_after_look(sock: socket.socket, work: Work, on_scan: Callable[[], None]) -> None:
    """Reset a client as soon as it has sent, closed or waited. It counts as a connection until then."""

    def finish() -> None:
        timer.cancel()
        watcher.close()
        is_scan = _has_left_at_once(sock)
        abort(sock)
        work.connections -= 1
        if is_scan:
            on_scan()

    work.connections += 1
    timer = work.loop.call_later(SCAN_S, finish)
    watcher = watch_readable(sock, finish)


def _has_left_at_once(sock: socket.socket) -> bool:
    try:
        if sock.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT):
            return False
    except ConnectionResetError:  # health checkers close in this way
        pass
    except OSError:  # it still waits
        return False
    return _open_s(sock) < SCAN_S


def _open_s(sock: socket.socket) -> float:
    """How long a client that sent no data kept its connection. It may have given up while a backend was silent."""
    since_handshake_ms, since_end_ms = _TCP_INFO.unpack(
        sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    )
    return float(since_handshake_ms - since_end_ms) / 1000
