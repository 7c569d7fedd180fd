"""Answers the messages of a door; see `door`."""

import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from kubeling.guard.addresses import door, routing, threads
from kubeling.guard.addresses.targets import Target

_ROOT = str(Path(__file__).parents[3])
_OUTSIDE = f'import sys; sys.path.append({_ROOT!r}); from kubeling.guard.addresses.outside import serve; serve()'


def new_door() -> socket.socket:
    """A door to this process, for another one."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    for end in (ours, theirs):
        end.setblocking(True)  # also if the test has set a default timeout
    threads.start(_serve, ours)
    return theirs


def is_outside(argv: list[str]) -> bool:
    """Whether a command is the one that runs a program outside the filter."""
    return argv[-1] == _OUTSIDE


def _serve(way: socket.socket) -> None:
    with way, suppress(ConnectionError):
        try:
            while True:
                match door.receive(way):
                    case 'targets', targets:
                        routing.set_targets(way, list(map(Target.from_json, targets)))
                        door.send(way, None)
                    case 'route', kind, host, port:
                        door.send(way, routing.route(kind, host, port))
                    case _:
                        argv = [sys.executable, '-I', '-S', '-c', _OUTSIDE]
                        quiet = subprocess.DEVNULL
                        subprocess.run(argv, stdin=way.fileno(), stdout=quiet, stderr=quiet, check=False)  # noqa: S603
                        return
        finally:
            routing.set_targets(way, ())
