"""The socket over which one of Kubeling's own programs talks to the process that guards the addresses.

A process under the filter gets one by a system call that only the filter gives a meaning. A message is a JSON list:

    ['targets', TARGETS]           replaces the sender's clusters, until it closes the socket; answered with null
    ['route', KIND, HOST, PORT]    answered as `routing.route` does
    ['outside']                    hands the socket to `outside.serve`

Each `kctl` imports this module, so it imports little.
"""

import fcntl
import os
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import socket

NUMBER = 0x7FFF4B4C
"""A descriptor that no process has. Under the filter, `fcntl` for it returns a new door."""
REFUSED = 0
"""The route of a connection that leads nowhere."""
_MESSAGE_BYTES_MAX = 1 << 20
_DESCRIPTORS_MAX = 253
"""SCM_MAX_FD of unix(7)."""
_OWN_PROGRAM = r'(\S*/)?kctl$|kubeling\.cluster\.|import sys; .* from kubeling\.(lockstep|cluster)\.'


def of_filter() -> socket.socket | None:
    """A new door to the process whose filter this one runs under; None if there is none, or if it gives no door."""
    try:
        descriptor = fcntl.fcntl(NUMBER, fcntl.F_GETFD)
    except OSError:
        return None
    import socket  # noqa: PLC0415

    door = socket.socket(fileno=descriptor)
    door.setblocking(True)  # also if the test has set a default timeout
    return door


def is_own_program(argv: Sequence[str]) -> bool:
    """Whether a command is `kctl`, a node agent or the monitor or parent of a command. These run without the filter."""
    name = os.path.basename(argv[0])
    if not name.startswith('python'):
        return name == 'kctl'
    return re.match(_OWN_PROGRAM, next((word for word in argv[1:] if not word.startswith('-')), '')) is not None


def send(door: socket.socket, message: object, descriptors: Sequence[int] = ()) -> None:
    """Raises OSError."""
    import json  # noqa: PLC0415
    import socket  # noqa: PLC0415

    socket.send_fds(door, [json.dumps(message).encode()], descriptors)


def receive(door: socket.socket, descriptors: list[int] | None = None) -> Any:
    """The next message. The descriptors that come with it are added to the list. Raises OSError."""
    import json  # noqa: PLC0415
    import socket  # noqa: PLC0415

    data, received, *_ = socket.recv_fds(door, _MESSAGE_BYTES_MAX, 0 if descriptors is None else _DESCRIPTORS_MAX)
    if not data:
        raise ConnectionResetError('the guard of the cluster has ended')
    if descriptors is not None:
        descriptors += received
    return json.loads(data)


def ask(door: socket.socket, *message: object) -> Any:
    """Send a message, and return its answer. Raises OSError."""
    send(door, message)
    return receive(door)
