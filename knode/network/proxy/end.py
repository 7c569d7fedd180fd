"""One end of a relayed TCP connection: a socket, or a stream to another machine. `relay.Relay` joins two."""

from collections.abc import Callable
from typing import ClassVar, Protocol


class End(Protocol):
    """An established connection to a program. The methods from `write` to `resume` are for the other end."""

    room: int
    """The bytes that `write` takes now. If they were none and there are some again, it calls the other's `resume`."""
    writes_per_turn: ClassVar[int]
    """The most calls of `write` before other connections get their turn."""

    @property
    def held_bytes(self) -> int:
        """The bytes of `write` that it still keeps in memory."""

    def join(self, other: End, on_closed: Callable[[], None]) -> None:
        """on_closed: called once, when this end is done."""

    def start(self) -> None:
        """Begin to pass on what the program has sent, when both ends are joined."""

    def write(self, data: memoryview | bytes) -> None: ...

    def write_end(self) -> None:
        """End the direction to the program, behind all that was written."""

    def reset(self) -> None:
        """Reset the program, when it has been sent all that was written."""

    def resume(self) -> None:
        """Go on reading, because the other end has delivered something."""

    def abort(self) -> None:
        """Reset the program at once. This also ends a connection that was never joined."""
