"""Saves the egress permits of the node's pods, which the agent checks itself, for an agent that starts without the API.

The kernel keeps all other rules. Without a valid file, the new agent relays nothing for pods until the API answers.
"""

from __future__ import annotations

from pathlib import Path

import structlog

from kcore.env import Disk
from kcore.statefile import Damaged, read_state, write_state
from knode.network.netns.permits import Isolated, Permit, Permits

log = structlog.get_logger('knode.policy')

FILE = 'egress.json'
VERSION = 1


class SavedEgress:
    def __init__(self, disk: Disk, data_dir: Path) -> None:
        self._disk = disk
        self._path = data_dir / FILE
        self._written: Isolated | None = None

    def load(self) -> Isolated | None:
        try:
            state = read_state(self._disk, self._path)
        except FileNotFoundError:
            return None
        except (Damaged, OSError) as e:
            log.error('pods get no egress until the API server answers, which replaces the saved file', err=str(e))
            return None
        if state.get('version') != VERSION:
            return None
        egress: dict[str, Permits] = {}
        for addresses, listed in state['groups']:
            permits = (Permit((*map(tuple, peers),), kind, (*map(tuple, ports),)) for peers, kind, ports in listed)
            egress |= dict.fromkeys(addresses, frozenset(permits))
        return egress

    async def save(self, egress: Isolated) -> None:
        """Write the permits to the file. It is not synced: a power cut ends the pods and the kernel's rules too."""
        if egress != self._written:
            self._written = None
            try:
                await self._disk.offload(self._write, egress)
                self._written = egress
            except OSError as e:
                log.warning('egress rules not saved', err=str(e))
                self._disk.remove(self._path)  # older rules may permit more

    def _write(self, egress: Isolated) -> None:
        groups: dict[Permits, list[str]] = {}
        for address, permits in egress.items():
            groups.setdefault(permits, []).append(address)
        state = {'version': VERSION, 'groups': [(addresses, [*permits]) for permits, addresses in groups.items()]}
        write_state(self._disk, self._path, state, sync=False)
