"""Shares a server's connections and descriptors among users: the one who holds the most is refused first.

A new connection is surplus if its user already holds three times what is still free. So everyone leaves a quarter of
what the others have left. The server soon closes a surplus connection, and never takes away any other.
"""

import asyncio
from dataclasses import dataclass

from kcore.env import openfiles

HELD_PER_FREE = 3


@dataclass(slots=True)
class Holder:
    """What one user holds."""

    user: str
    connections: int = 0
    handlers: int = 0
    """The running handlers of its HTTP/2 connections."""


class Holders:
    """The users of one server."""

    def __init__(self, connections_max: int, server: str) -> None:
        """server: what the reasons call it."""
        self._server = server
        self.by_user: dict[str, Holder] = {}
        self._free = connections_max

    def enter(self, user: str, transport: asyncio.Transport) -> tuple[Holder, str]:
        """Count a connection until `leave`. Returns its holder, and the reason if the connection is surplus."""
        holder = self.by_user.setdefault(user, Holder(user))
        held = holder.connections
        sock = transport.get_extra_info('socket')
        shortage = ''
        if held >= HELD_PER_FREE * self._free:
            shortage = f'this user has its share of {held} connections to {self._server}'
        elif sock is not None and held >= HELD_PER_FREE * (openfiles.client_descriptors() - sock.fileno()):
            shortage = f'this user has its share of {held} connections, and {self._server} {openfiles.SHORTAGE}'
        holder.connections += 1
        self._free -= 1
        return holder, shortage

    def leave(self, holder: Holder) -> None:
        self._free += 1
        holder.connections -= 1
        if not holder.connections:
            del self.by_user[holder.user]
