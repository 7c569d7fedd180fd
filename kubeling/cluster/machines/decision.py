"""Decides what `kctl server` or `kctl agent` does with its data directory. Pure; `launch.py` carries it out."""

from dataclasses import dataclass, replace
from datetime import date

from kubeling.cluster.machines.retirement import REMOVED
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.overrides import override


@dataclass(frozen=True, slots=True, kw_only=True)
class Asked:
    """The parts of the command line that choose the kind of start."""

    server: bool
    urls: tuple[str, ...] = ()
    """The servers that --join or --server names."""
    recover: bool = False
    has_token: bool = False
    """Whether an agent was given a token."""


@dataclass(frozen=True, slots=True)
class Heard:
    """What the cluster's servers have answered at this start."""

    server: tuple[str, int] | None = None
    """The address of a server that has answered."""
    urls: tuple[str, ...] = ()
    """The URLs of the servers that have answered, and that accept this machine."""
    lockout: str = ''
    """Why this machine and its cluster do not accept each other's certificates, and the remedy; empty if they do."""
    changes_sides: bool = False
    """Whether the command line tells this server to join a cluster that has split from its own."""


@dataclass(frozen=True, slots=True)
class NoLayout:
    """The directory has no cluster.json."""

    layout: Layout
    """A layout with the directory's path and the default settings."""
    obstacle: str = ''
    """Why no new cluster may be made here; empty if one may."""
    was_machine: bool = False
    """Whether a machine has run in the directory and has left its roster there."""


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """The directory holds a cluster of `kctl cluster up`."""

    layout: Layout


@dataclass(frozen=True, slots=True)
class Machine:
    """The directory holds a server or an agent."""

    layout: MachineLayout
    retired: str = ''
    """Why the machine no longer belongs to its cluster; empty if it does."""
    uncertified_on: date | None = None
    """Today's date if the machine is an agent whose certificates are missing or have expired; else None."""
    heard: Heard | None = None
    """What the servers have answered; None until they have been asked."""


Found = NoLayout | LocalCluster | Machine


@dataclass(frozen=True, slots=True)
class Create:
    """Become the first server of a new cluster."""


@dataclass(frozen=True, slots=True)
class Join:
    """Join the cluster at the given URLs with a token."""

    defaults: Layout
    only_its_own: bool = False
    """Whether the machine may join only the cluster of the directory's roster."""


@dataclass(frozen=True, slots=True)
class TakeOver:
    """Turn a local cluster into the first server."""

    layout: Layout


@dataclass(frozen=True, slots=True)
class Recover:
    """Continue as the only server."""

    layout: MachineLayout


@dataclass(frozen=True, slots=True)
class AskServers:
    """Learn what has happened while the machine was off, then decide again."""

    layout: MachineLayout


@dataclass(frozen=True, slots=True)
class Restart:
    """Run as before, with the options that may change."""

    layout: MachineLayout
    heard: Heard


@dataclass(frozen=True, slots=True)
class StayRetired:
    """Finish the retirement, and exit with the code after which systemd does not start the machine again."""

    layout: MachineLayout


@dataclass(frozen=True, slots=True)
class Refuse:
    why: str


Decision = Create | Join | TakeOver | Recover | AskServers | Restart | StayRetired | Refuse


def decide(found: Found, asked: Asked) -> Decision:
    data = found.layout.data
    match found:
        case Machine():
            return _for_machine(found, asked)
        case _ if asked.recover:
            return Refuse(f'there is no server to recover in {data}; `kctl restore` reads a backup.')
        case LocalCluster() if asked.urls:
            return Refuse(f'{data} holds a cluster of its own; name another --data-dir.')
        case LocalCluster():
            return TakeOver(found.layout)
        case NoLayout(was_machine=True) if asked.urls:
            return Join(found.layout, only_its_own=True)
        case NoLayout() if found.obstacle:
            return Refuse(found.obstacle)
    return Join(found.layout) if asked.urls else Create()


def _for_machine(found: Machine, asked: Asked) -> Decision:
    layout = found.layout
    join = Join(layout.changed(override(storage='', network='')))  # those two were the settings of the earlier cluster
    if layout.is_server != asked.server and not found.retired:
        return Refuse(f'{layout.data} belongs to `kctl {layout.command}`; use that, or name another --data-dir.')
    if asked.recover and found.retired != REMOVED:
        return Recover(layout)
    if found.retired:
        return join if asked.urls else StayRetired(layout)
    if found.heard is None:
        return AskServers(layout)
    if asked.urls and (found.uncertified_on or found.heard.changes_sides):
        return join
    # Without a token an agent starts, since earlier keys may still work. A server would run a cluster of its own.
    if asked.urls and found.heard.lockout and (asked.has_token or layout.is_server):
        return replace(join, only_its_own=True)
    if found.uncertified_on:
        return Refuse(
            f'the certificates in {layout.pki} are missing, or have expired by the clock of this machine '
            f'({found.uncertified_on}); give --server and a token to get new ones.'
        )
    return Restart(layout, found.heard)
