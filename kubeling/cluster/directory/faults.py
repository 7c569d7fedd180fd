"""The faults of `kctl chaos` that are in force. Each is a file in `run/faults`, which only its owner can enter.

A fault ends when its file is removed, when its time is up, or with one of the processes that it names. Those are the
supervisor of its victim, and the run that has drawn it. So a `kctl chaos run` that is killed leaves no fault behind.
`kubeling.cluster.supervisor.faults` and `member_faults` beside it apply the faults.
"""

import contextlib
import re
import signal
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import orjson

from kcore.env import Env
from kcore.meta.times import format_duration
from kubeling.cluster.directory.processes import identified
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout

WAKE_MEMBER = signal.SIGWINCH
"""The signal at which a component reads the faults. One that still starts ignores it."""
CLIENTS = 'clients'
"""The peer that stands for all clients of the victim."""
_USUAL_PEERS = {'api': 'the store'} | dict.fromkeys(('manager', 'node', 'simulator'), 'the API servers')
"""Whom a fault without a peer separates its victim from, by the victim's role."""
POLL_S = 0.1
"""The interval at which the faults are read while there are any."""
RATE_UNITS = {'gbit': 1e9, 'mbit': 1e6, 'kbit': 1e3}
"""The units of a bandwidth, as tc(8) writes them."""
Kind = Literal['cut', 'slow', 'freeze', 'kill']
Direction = Literal['both', 'in', 'out']


@dataclass(frozen=True, slots=True)
class Fault:
    """What is wrong with one component, or with all those of a terminal."""

    kind: Kind
    victim: str
    peer: str = ''
    """The other end of the only link that is hit, or CLIENTS. `fault_links` says which links an empty one means."""
    direction: Direction = 'both'
    sync_s: float = 0.0
    delay_s: float = 0.0
    bits_per_s: float = 0.0
    """The limit of each wire's bandwidth; 0 for none."""

    @property
    def is_of_links(self) -> bool:
        return self.kind == 'cut' or bool(self.delay_s or self.bits_per_s)

    def hits_wire(self, sender: str, receiver: str) -> bool:
        if sender == self.victim:
            return self.direction != 'in' and self.peer in ('', receiver)
        return receiver == self.victim and self.direction != 'out' and self.peer in ('', sender)

    def __str__(self) -> str:
        usual = _USUAL_PEERS.get(self.victim.rpartition('-')[0], 'its peers')
        peers = {'': usual, CLIENTS: 'its clients'}.get(self.peer, self.peer)
        match self.kind:
            case 'freeze':
                return f'{self.victim} is frozen'
            case 'kill':
                return f'{self.victim} is killed'
            case 'cut':
                verb = {'both': 'is cut off from', 'in': 'cannot hear', 'out': 'cannot send to'}[self.direction]
                return f'{self.victim} {verb} {peers}'
        way = {'both': 'to and from', 'in': 'from', 'out': 'to'}[self.direction]
        troubles = []
        if self.sync_s:
            troubles.append(f'syncs of {format_duration(self.sync_s)}')
        if self.delay_s:
            troubles.append(f'a delay of {format_duration(self.delay_s)}')
        if self.bits_per_s:
            troubles.append(_format_rate(self.bits_per_s))
        where = f' {way} {peers}' if self.is_of_links else ''
        return f'{self.victim} has {" and ".join(troubles)}{where}'


@dataclass(frozen=True, slots=True)
class InjectedFault:
    """A fault, and what ends it."""

    uid: str
    fault: Fault
    until: float | None
    """A time of the monotonic clock, which all processes of a machine share."""
    processes: list[str]
    """The identities of the processes that it cannot outlive."""

    def has_ended(self, env: Env) -> bool:
        return (self.until is not None and env.clock.monotonic() >= self.until) or self.is_orphaned()

    def is_orphaned(self) -> bool:
        return not all(identified(process.encode()) for process in self.processes)


class FaultFiles:
    """The files of a cluster's faults, and those in which processes confirm them."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self.folder = layout.data / 'run' / 'faults'
        self._env = env

    def add(self, injected: InjectedFault) -> None:
        self._env.disk.replace(self._path(injected), orjson.dumps(injected), sync=False)

    def remove(self, injected: InjectedFault) -> None:
        self._env.disk.remove(self._path(injected))

    def in_force(self) -> list[InjectedFault]:
        """Read the faults that have not ended, and remove the files of the others."""
        found = []
        for path in sorted(self.folder.glob('*.json')):
            # The file may have been removed just now, or torn by a power cut. Neither is a fault in force.
            with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
                fields = orjson.loads(self._env.disk.read(path))
                injected = InjectedFault(**fields | {'fault': Fault(**fields['fault'])})
                if injected.has_ended(self._env):
                    self.remove(injected)
                else:
                    found.append(injected)
        return found

    def sentences(self) -> list[str]:
        """Each fault in force, with the time that it has left."""
        now = self._env.clock.monotonic()
        return [
            f'{one.fault}, for another {format_duration(round(one.until - now))}' if one.until else str(one.fault)
            for one in self.in_force()
        ]

    def confirm(self, name: str, applied: Iterable[InjectedFault]) -> None:
        self._env.disk.replace(self.folder / name, _receipt(applied), sync=False)

    def has_confirmed(self, name: str, faults: Iterable[InjectedFault]) -> bool:
        path = self.folder / name
        return self._env.disk.exists(path) and self._env.disk.read(path) == _receipt(faults)

    def _path(self, injected: InjectedFault) -> Path:
        return self.folder / f'{injected.uid}.json'


def parse_rate(text: str) -> float:
    """Parse a bandwidth into bits per second. Raises ValueError."""
    found = re.fullmatch(r'([0-9]{1,9}(?:\.[0-9]+)?)([kmg]bit)', text.lower())
    if not found:
        raise ValueError(f'invalid bandwidth "{text}": expected a number with a unit, such as 500kbit or 10mbit')
    return float(found[1]) * RATE_UNITS[found[2]]


def _format_rate(bits_per_s: float) -> str:
    unit = next((unit for unit, size in RATE_UNITS.items() if bits_per_s >= size), 'kbit')
    return f'{bits_per_s / RATE_UNITS[unit]:g}{unit}'


def victims(faults: Iterable[InjectedFault], kind: Kind, layout: Layout) -> set[str]:
    """The components that have a fault of this kind."""
    return components_in((one.fault.victim for one in faults if one.fault.kind == kind), layout)


def terminals(layout: Layout) -> dict[str, set[str]]:
    """The components that run in each terminal, by the name of its supervisor."""
    found: dict[str, set[str]] = {}
    for component in all_components(layout) if layout.in_terminals else ():
        found.setdefault(terminal_of(component.number), set()).add(component.name)
    return found


def terminal_of(number: int) -> str:
    return f'server-{number}'


def components_in(names: Iterable[str], layout: Layout) -> set[str]:
    """These names, with each terminal replaced by its components."""
    return {component for name in names for component in terminals(layout).get(name, (name,))}


def _receipt(faults: Iterable[InjectedFault]) -> bytes:
    return ' '.join(one.uid for one in faults).encode()
