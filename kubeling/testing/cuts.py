"""The kept connections that the guard has cut. A client that uses one again sees only that it has ended."""

import os

from kubeling.guard.own import Endpoint
from kubeling.testing import sockets

_EXPLANATION = (
    "Kubeling's guard has closed the open connection to {}, because it may lead to your own cluster. "
    'If this failure comes from that, let the client connect anew in the test. See `kctl help own-cluster`.'
)

_peers: dict[int, Endpoint] = {}
"""The peer of each cut socket that was still open after the last phase of a test, by the socket's inode."""


def cut(connection: sockets.Connection) -> None:
    _peers[os.fstat(connection.socket.fileno()).st_ino] = connection.peer
    connection.cut()


def explain(failure: BaseException | None) -> None:
    """Add a note to an error that a cut may have caused, and forget the sockets that have been closed."""
    if _peers and failure and not _is_plain_assertion(failure):
        note = _EXPLANATION.format(', '.join(sorted(set(map(str, _peers.values())))))
        if note not in getattr(failure, '__notes__', ()):
            failure.add_note(note)
    forget_closed()


def forget_closed() -> None:
    for inode in _peers.keys() - sockets.inodes() if _peers else ():
        _peers.pop(inode, None)


def _is_plain_assertion(failure: BaseException) -> bool:
    """Each library has errors of its own for a lost connection, so only this one is known to have another cause."""
    return isinstance(failure, AssertionError) and failure.__context__ is None
