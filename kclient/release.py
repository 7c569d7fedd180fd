"""The Kubernetes release and the feature gates of the cluster that a client talks to.

An API server names them in a header of `/version` and of each watch. It ends all watches when they change, so a client
that watches anything stays current without a request of its own. Upstream's server sends no such header, so
the cluster's components ask it for its version.
"""

import asyncio
from collections.abc import Callable, Sequence

from kcore.features.gates import DEFAULT, Gates, parse_announced_gates
from kcore.meta.objects import Obj


class Release:
    """The Kubernetes release and feature gates that the API server has reported.

    A client shares this with its views.
    """

    def __init__(self) -> None:
        self.gates: Gates = DEFAULT
        """The cluster's gates. They change when the cluster moves to another release."""
        self.known = asyncio.Event()
        """Set once an API server has reported its gates."""
        self.assumed_gates: Sequence[str] = ()
        """The values of `--feature-gates` of a server that does not announce them."""
        self._listeners: list[Callable[[], object]] = []

    def set(self, gates: Gates) -> None:
        before = self.gates
        self.gates = gates
        self.known.set()
        for listener in [*self._listeners] if gates != before else ():
            listener()

    def hear(self, header: str | None) -> None:
        """Update the gates from a response's `Kubeling-Release` header. A server that sends none serves 1.33."""
        if header is not None or not self.known.is_set():
            self.set(parse_announced_gates(header or ''))

    def hear_version(self, version: Obj) -> None:
        """Take the release from the `/version` of upstream's API server, which may emulate an earlier one."""
        minor = str(version.get('emulationMinor') or version.get('minor', '')).removesuffix('+')
        self.set(parse_announced_gates(','.join((f'1.{minor}', *self.assumed_gates))))

    def on_change(self, listener: Callable[[], object]) -> None:
        self._listeners.append(listener)

    async def changed(self, since: Gates) -> None:
        """Return when the gates differ from `since`."""
        event = asyncio.Event()
        self._listeners.append(event.set)
        try:
            if self.gates == since:
                await event.wait()
        finally:
            self._listeners.remove(event.set)
