"""The release and the gates of the cluster that a client talks to."""

from __future__ import annotations

from collections.abc import Callable

from kcore.features.gates import DEFAULT, Gates


class Release:
    """A client and all its views share one."""

    def __init__(self) -> None:
        self.gates: Gates = DEFAULT
        """The cluster's gates. They change when the cluster moves to another release."""
        self.is_known = False
        self._listeners: list[Callable[[], object]] = []

    def set(self, gates: Gates) -> None:
        before, self.gates, self.is_known = self.gates, gates, True
        for listener in self._listeners if gates != before else ():
            listener()

    def on_change(self, listener: Callable[[], object]) -> None:
        self._listeners.append(listener)
