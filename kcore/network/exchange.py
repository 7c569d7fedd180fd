"""A request and its response, as `http1` and `http2` both present them to a server."""

from collections.abc import Callable
from typing import Protocol

from kcore.network.http2.streams import Block, Receiver


class Exchange(Protocol):
    """One HTTP request and its response, in either protocol version. `http2.streams.Stream` documents the members."""

    receiver: Receiver
    is_received: bool
    is_closed: bool
    unsent: int
    on_drained: Callable[[], None] | None

    def begin(self, headers: Block, *, end: bool = False) -> None: ...

    def send(self, data: bytes) -> None: ...

    def end(self, data: bytes = b'', trailers: Block = ()) -> None: ...

    def reset(self) -> None: ...

    def throttle(self, *, on: bool) -> None: ...
