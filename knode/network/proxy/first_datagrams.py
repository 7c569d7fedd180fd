"""The datagrams of a new UDP flow that wait for its socket. Pure."""

COUNT_MAX = 256
BYTES_MAX = 128 * 1024
"""With COUNT_MAX, about what the receive buffer of a socket holds."""


class FirstDatagrams:
    """A queue that drops what is past its limits, as a full socket does."""

    __slots__ = ('_bytes', '_kept')

    def __init__(self) -> None:
        self._kept: list[bytes] = []
        self._bytes = 0

    def keep(self, data: memoryview) -> None:
        if len(self._kept) < COUNT_MAX and self._bytes + len(data) <= BYTES_MAX:
            self._kept.append(bytes(data))
            self._bytes += len(data)

    def take(self) -> list[bytes]:
        """Remove and return all, the oldest first."""
        kept = self._kept
        self._kept = []
        self._bytes = 0
        return kept
