"""Keeps `--machine-programs` the same on all machines of a cluster.

The roster has the cluster's value, and each layout the value that its machine runs with. A server that is started with
another value announces it in the roster. The other machines then restart the components that enforce it.
"""

import contextlib
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.machines.plan import load_machine
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.settings.layout import MachineLayout
from kubeling.cluster.settings.overrides import override


def _marker(layout: MachineLayout) -> Path:
    """The marker file that exists from a start with the option until the published roster has its value."""
    return layout.data / 'run' / 'announce-machine-programs'


def is_pending(layout: MachineLayout, env: Env) -> bool:
    return env.disk.exists(_marker(layout))


def announced(layout: MachineLayout, env: Env) -> None:
    if is_pending(layout, env):
        env.disk.remove(_marker(layout))


def at_start(layout: MachineLayout, roster: Roster, env: Env, *, given: bool) -> MachineLayout:
    if given:
        env.disk.mkdir(_marker(layout).parent)
        env.disk.replace(_marker(layout), b'')
    return layout if is_pending(layout, env) else layout.changed(override(machine_programs=roster.machine_programs))


def follow(layout: MachineLayout, roster: Roster, env: Env) -> None:
    """Apply the roster's value in a running machine. Pods keep running."""
    if is_pending(layout, env) or load_machine(layout.data, env).settings.machine_programs == roster.machine_programs:
        return
    with contextlib.suppress(BlockingIOError), exclusive_lock(layout, env, wait=False):  # else at the next call
        load_machine(layout.data, env).changed(override(machine_programs=roster.machine_programs)).save(env)
        for name in ('api-1', 'node-1'):
            restart(layout, name, env)


def restart(layout: MachineLayout, component: str, env: Env) -> None:
    """End a component, so that the supervisor starts it with new flags."""
    process = running_process(layout, component, env)
    if process:
        process.terminate()
