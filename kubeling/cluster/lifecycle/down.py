"""Stop a local cluster: its supervisors in good order, then whatever has outlived one."""

from collections.abc import Callable
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.holder import let_holder_end
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.stopping import STOP_GRACE_S, stop, stop_leftovers
from kubeling.cluster.settings.layout import Layout

STOP_TIMEOUT_S = sum(STOP_GRACE_S.values()) + 10.0
"""How long a supervisor may take to stop, in addition to the grace period of its slowest pod."""


def down(layout: Layout, env: Env, say: Callable[[str], None]) -> bool:
    """Stop everything of a data directory, pods included. False when nothing ran. Raises ClusterError."""
    active = supervisors.of(layout, env)
    stop(list(active.values()), STOP_TIMEOUT_S, say, lambda: _longest_grace_s(layout.data, env))
    whole = "This machine's part of the cluster" if layout.has_peers else 'The cluster'
    for name in active:
        say(f'{whole} has stopped.' if name == supervisors.SUPERVISOR else f'{name} stopped')
    left = 0
    if env.disk.exists(layout.data):
        with exclusive_lock(layout, env, say):
            names = [file.removesuffix('.pid') for file in env.disk.listdir(layout.data / 'run')]
            left = stop_leftovers(layout, names, env) + _stop_pods(layout.data, env)
    let_holder_end(layout)
    return left > 0 or bool(active)


def finish_stop(data: Path, env: Env, say: Callable[[str], None]) -> None:
    """Wait for a cluster that is about to end, so that a start does not take it for a running one."""
    ending = supervisors.ending(Layout(data), env)
    if ending:
        say(f'an earlier run in {data} is stopping; waiting for it')
        stop(ending, STOP_TIMEOUT_S, say, lambda: _longest_grace_s(data, env))


def _longest_grace_s(data: Path, env: Env) -> float:
    from kubeling.cluster.supervisor.pod_ends import longest_grace_s  # noqa: PLC0415 — much to import, and rarely needed

    return longest_grace_s(data, env)


def _stop_pods(data: Path, env: Env) -> int:
    """Stop the pods that are still running. A shim that has ended has removed its socket."""
    nodes = [name for name in env.disk.listdir(data) if name.startswith('node-')]
    if not any(found for node in nodes for found in (data / node).glob('pods/*/*.sock')):
        return 0
    from kubeling.cluster.supervisor.pod_ends import stop_pods  # noqa: PLC0415 — as above

    return stop_pods(data, nodes, env)
