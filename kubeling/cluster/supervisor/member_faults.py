"""Applies the faults of `kctl chaos` in a component, which slows and cuts its own `Env`.

The component is woken by a signal when a fault begins, and polls only while one is in force.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from kcore import process
from kcore.env import Env
from kcore.env.faulty import FaultyLink, FaultyNetwork, SlowDisk, Wire, WireQuality
from kubeling.cluster.directory.fault_links import dialled_by, of_single_links
from kubeling.cluster.directory.faults import POLL_S, WAKE_MEMBER, Fault, FaultFiles, InjectedFault
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import Layout

if TYPE_CHECKING:
    from kcore.settings import Config


class _ComponentFaults:
    """A component's part: the faults of its disk, and of the connections that it dials."""

    def __init__(self, component: Component, layout: Layout, env: Env) -> None:
        self._name = component.name
        self._layout = layout
        self._files = FaultFiles(layout, env)
        peers = dialled_by(component, layout)
        self._links = {peer.name: FaultyLink(Wire(), Wire()) for peer in peers}
        self._applied: list[InjectedFault] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self.disk = SlowDisk()
        self.net = FaultyNetwork({layout.address(peer.role, peer.number): self._links[peer.name] for peer in peers})

    def look(self) -> None:
        in_force = self._files.in_force()
        if self._timer:
            self._timer.cancel()
        if in_force:
            self._timer = asyncio.get_running_loop().call_later(POLL_S, self.look)
        if in_force != self._applied:
            self._apply([one.fault for one in in_force])
            with contextlib.suppress(OSError):  # a full disk; the command reports that nothing was confirmed
                self._files.confirm(self._name, in_force)
            self._applied = in_force

    def _apply(self, faults: Sequence[Fault]) -> None:
        self.disk.sync_delay_s = max((fault.sync_s for fault in faults if fault.victim == self._name), default=0.0)
        of_links = of_single_links(faults, self._layout)
        for peer, link in self._links.items():
            link.outgoing.set(quality_of(self._name, peer, of_links))
            link.incoming.set(quality_of(peer, self._name, of_links))


def quality_of(sender: str, receiver: str, faults: Sequence[Fault]) -> WireQuality:
    """The quality of the wire between two processes. Where faults overlap, the worst counts."""
    hits = [fault for fault in faults if fault.hits_wire(sender, receiver)]
    return WireQuality(
        is_cut=any(fault.kind == 'cut' for fault in hits),
        delay_s=max((fault.delay_s for fault in hits), default=0.0),
        bits_per_s=min((fault.bits_per_s for fault in hits if fault.bits_per_s), default=math.inf),
    )


def with_faults(run: process.Run[Config], component: Component, layout: Layout) -> process.Run[Config]:
    """Wrap a component's main function, so that its `Env` follows the cluster's faults."""

    async def run_with_faults(config: Config, env: Env, ready: process.Ready) -> None:
        faults = _ComponentFaults(component, layout, env)
        asyncio.get_running_loop().add_signal_handler(WAKE_MEMBER, faults.look)
        faults.look()
        disk = faults.disk if component.role == 'store' else env.disk
        await run(config, replace(env, disk=disk, net=faults.net), ready)

    return run_with_faults
