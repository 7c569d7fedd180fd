"""Exposes pods with network namespaces on the host's network, at every port on which they listen.

The kernel sends no event when a program begins to listen. So the sockets of a pod are counted: often while it is new,
whenever a probe has reached it, and else once a second. A private node exposes only what `--publish` names.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import NoReturn

from kcore.env import Clock
from knode.network.netns.networks import PodNetworks
from knode.network.proxy.model import NOTHING, Backend, Frontend, Plan, Target, namespace_in
from knode.network.proxy.ports import Ports

NEW_S = 2.0
"""The time for which a pod counts as new."""
QUICK_S = 0.05
"""The pause between two checks of a new pod's ports."""
USUAL_S = 1.0
PORTS_MAX = 1_024
"""Most exposed ports of one pod. Further ports are reached only from pods and through Services."""
ANYWAY = 10
"""After this many checks the ports are listed even if the socket counters have not changed."""

Found = Callable[[str, Iterable[Frontend]], None]
"""Called with a key for a pod and all ports at which it listens now."""
Exposed = Callable[[Frontend], Iterable[Frontend]]
"""Returns the frontends of the machine that lead to a pod's listening port."""


class PodPorts:
    """Listens on the machine at each port that a pod with a network namespace has opened."""

    def __init__(
        self,
        networks: PodNetworks,
        ports: Ports,
        clock: Clock,
        named: Callable[[str], str],
        found: Found = lambda key, frontends: None,
        *,
        exposed: Exposed = lambda port: (port,),
    ) -> None:
        """named: maps a pod's uid to the name under which it owns frontends, `pod NAMESPACE/NAME`."""
        self._networks = networks
        self._ports = ports
        self._clock = clock
        self._named = named
        self._found = found
        self._exposed = exposed
        self._new: dict[str, float] = {}
        """The time until which each new pod counts as new, by uid."""
        self._sources: dict[str, str] = {}
        """The key under which each pod's ports were reported to `found`, by uid."""
        self._wake = asyncio.Event()
        for uid in networks.pods:
            self._changed(uid)
        networks.changed = self._changed
        networks.reached = self._look

    async def run(self) -> NoReturn:
        looks = 0
        due = 0.0
        while True:
            self._wake.clear()
            now = self._clock.monotonic()
            if now >= due:
                looks = looks + 1
                due = now + USUAL_S
                for uid in [*self._networks.pods]:
                    self._look(uid, anyway=looks % ANYWAY == 0)
            self._new = {uid: until for uid, until in self._new.items() if until > now}
            for uid in self._new:
                self._look(uid)
            usual_s = USUAL_S if self._networks.pods else None
            try:
                async with asyncio.timeout(QUICK_S if self._new else usual_s):
                    await self._wake.wait()
            except TimeoutError:
                continue

    def close(self) -> None:
        self._networks.changed = self._networks.reached = lambda uid: None

    def _changed(self, uid: str) -> None:
        """Handle a pod that was added or removed."""
        if uid not in self._networks.pods:
            self._new.pop(uid, None)
            self._set(uid, NOTHING)
            del self._sources[uid]
            return
        self._look(uid)
        if not self._new:
            self._wake.set()
        self._new[uid] = self._clock.monotonic() + NEW_S

    def _look(self, uid: str, *, anyway: bool = False) -> None:
        pod = self._networks.pods[uid]
        found = pod.listening.changed(anyway=anyway)
        if found is None:
            return
        name = self._named(uid)
        ip = pod.address
        self._set(
            uid,
            Plan(
                {
                    frontend: Target(name, f'{uid}:{protocol}:{port}', (Backend(ip, port),))
                    for protocol, port in sorted(found)[:PORTS_MAX]
                    for frontend in self._exposed(Frontend(protocol, ip, port))
                },
                {},
                namespace_in(name),
            ),
        )

    def _set(self, uid: str, plan: Plan) -> None:
        self._ports.set(f'address of {uid}', plan)
        self._found(self._sources.setdefault(uid, f'{plan.namespace}/{uid}'), plan.targets)
