"""What the requests of one listener, and those of one client's connection, share."""

import ssl
from dataclasses import dataclass, field
from random import Random
from typing import Protocol
from weakref import WeakKeyDictionary

from kingress.proxy.pool import BackendPool
from kingress.routing.messages import (
    ClientCertificate,
)
from kingress.routing.table import PortSite

IDLE_S = 75
"""A client that sends no complete head, or reads nothing, for this long is disconnected."""


class Connection(Protocol):
    """A client's connection, as the server that has accepted it sees it."""

    def tick(self) -> None:
        """Count a second of idle time. Idle timeouts use these calls, which saves a timer for each request."""

    def drain(self) -> None:
        """Finish the requests in flight, then close."""

    def abort(self) -> None: ...


@dataclass(slots=True, eq=False)
class ListenerState:
    """The state of one listening socket."""

    site: PortSite
    pool: BackendPool
    rng: Random
    connections: set[Connection] = field(default_factory=set)
    mirrors: int = 0
    held_uploads: set[object] = field(default_factory=set)
    """The exchanges whose bodies are held back."""
    tls: ssl.SSLContext | None = None
    """The context with which handshakes begin. It chooses a certificate of the site."""
    server_names: WeakKeyDictionary[Connection, bytes] = field(default_factory=WeakKeyDictionary)
    """The server name of each HTTPS connection."""


@dataclass(frozen=True, slots=True)
class Session:
    """The facts about a client's connection that all its requests share."""

    listener: ListenerState
    client: str
    tls: bool
    server_name: bytes
    forwarded: bytes
    """The header lines that tell a backend about the client."""
    certificate: ClientCertificate | None = None
    is_plain_http2: bool = False
