"""Stops the processes of pods while their volumes are read, so that all files are from one moment.

Agents pause pods for backups, snapshots and clones, and `kctl cluster save` does it for itself. A pauser locks the
`pods` directory of each node, and writes the node's record of paused pods before it sends the first SIGSTOP. A record
whose lock is free has lost its pauser, and the agent then resumes those pods. The shims take no part, so those of every
release will do.
"""

import contextlib
import json
import os
import signal
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from kcore import filelocks
from kcore.env import Env
from knode.node.linux import host
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.state import STATE_FILE, latest

RECORD = 'paused.json'
"""The file in a node's directory that has a `PausedPod` by the uid of each paused pod."""
STOP_S = 10.0
"""The time in which all processes must have stopped."""
POLL_S = 0.005


class PauseFailed(Exception):
    """A pod cannot be paused. The message says why."""


class PausedPod(NamedTuple):
    """The record from which a paused pod is resumed."""

    shim: int
    start_ticks: int
    stopped_before: list[int]
    """The processes that were stopped before the pause. They are not resumed."""


class PodPause:
    """One pause of the pods that have certain volumes. Call `end` whether or not `begin` has succeeded."""

    def __init__(self, nodes: Iterable[Path], volumes: Collection[str], env: Env) -> None:
        """Prepare a pause, without stopping any pod yet.

        nodes: the directories of the agents.
        volumes: the directories that pods mount.
        """
        self._nodes = sorted({node.resolve() for node in nodes})  # locks are taken in one order
        self._volumes = volumes
        self._env = env
        self._held = contextlib.ExitStack()

    def begin(self) -> Iterator[None]:
        """Stop the pods, after any other pause has ended. At each item, the caller waits for POLL_S.

        Raises PauseFailed, OSError.
        """
        shims: list[int] = []
        for node in self._nodes:
            if not users_of(node, self._volumes, self._env):
                continue
            while not self._held.enter_context(_locked(node)):
                yield
            _resume(node, self._env)  # an earlier pauser may have died
            pods = {
                uid: PausedPod(shim, host.start_ticks(shim), [pid for pid in _below(shim) if _states(pid) == {'T'}])
                for uid, (shim, _) in users_of(node, self._volumes, self._env).items()
            }
            self._env.disk.replace(node / RECORD, json.dumps(pods).encode(), sync=False)
            self._held.callback(_resume, node, self._env)
            shims += (pod.shim for pod in pods.values())
        yield from _stop(shims, self._env)

    def end(self) -> None:
        """Resume the pods. A second call does nothing."""
        self._held.close()


class MountingPod(NamedTuple):
    """A running pod that has mounted some of the wanted volumes."""

    shim: int
    volumes: set[str]


def users_of(node: Path, volumes: Collection[str], env: Env) -> dict[str, MountingPod]:
    """The running pods of a node that have some of these volumes, by uid."""
    wanted = {os.path.realpath(volume): volume for volume in volumes}
    users = {}
    for uid in env.disk.listdir(node / 'pods'):
        folder = node / 'pods' / uid / 'volumes'
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, ValueError):  # it has no sandbox
            targets = {os.path.realpath(folder / name) for name in env.disk.listdir(folder)}
            used = {wanted[target] for target in targets & wanted.keys()}
            if used:
                state = latest(env.disk.read(folder.with_name(STATE_FILE)))
                if is_running(state['pid'], state['start_ticks'], folder.parent):
                    users[uid] = MountingPod(state['pid'], used)
    return users


def is_paused(pod: Path, env: Env) -> bool:
    """Whether the pod with this directory is paused."""
    return pod.name in _recorded(pod.parent.parent, env)


def resume_abandoned(node: Path, env: Env) -> bool:
    """Resume a node's pods if the process that paused them has died. Returns whether it did so. Raises OSError."""
    if not env.disk.exists(node / RECORD):
        return False
    with _locked(node) as is_free:
        return is_free and _resume(node, env)


@contextlib.contextmanager
def _locked(node: Path) -> Iterator[bool]:
    """Hold the lock of a node's pauses during the block, if it is free. Yields whether it was."""
    with contextlib.ExitStack() as stack:
        is_free = True
        try:
            stack.enter_context(filelocks.locked(node / 'pods', os.O_RDONLY, wait=False))
        except BlockingIOError:
            is_free = False
        yield is_free


def _recorded(node: Path, env: Env) -> dict[str, PausedPod]:
    try:
        return {uid: PausedPod(*pod) for uid, pod in json.loads(env.disk.read(node / RECORD)).items()}
    except FileNotFoundError, ValueError:  # only a power cut damages it, and that has ended the pods too
        return {}


def _resume(node: Path, env: Env) -> bool:
    """Resume the recorded pods, children before their parents. Returns whether there were any."""
    pods = _recorded(node, env)
    for uid, pod in pods.items():
        if is_running(pod.shim, pod.start_ticks, node / 'pods' / uid):
            for pid in reversed(_below(pod.shim)):
                if pid not in pod.stopped_before:
                    with contextlib.suppress(ProcessLookupError, PermissionError):  # it has ended, or was not stopped
                        os.kill(pid, signal.SIGCONT)
    env.disk.remove(node / RECORD)
    return bool(pods)


def _stop(shims: Collection[int], env: Env) -> Iterator[None]:
    """Stop all processes below these shims, parents first, because `su` and shells react to a stopped child.

    It repeats until a round finds no process that could fork.
    A thread that waits uninterruptibly, as after vfork(2), stops before it runs its program again.
    """
    deadline = env.clock.monotonic() + STOP_S
    signalled: set[int] = set()
    while True:
        processes = [pid for shim in shims for pid in _below(shim)]
        awake = [pid for pid in processes if pid not in signalled or _states(pid) & {'R', 'S'}]
        if not awake:
            return
        if env.clock.monotonic() > deadline:
            raise PauseFailed(f'process {awake[0]} of a pod does not stop')
        for pid in awake:
            try:
                os.kill(pid, signal.SIGSTOP)
            except ProcessLookupError:
                continue
            except PermissionError:
                raise PauseFailed(f'this user may not pause process {pid} of a pod') from None
        signalled.update(awake)
        yield


def _below(shim: int) -> list[int]:
    """The descendants of a shim, each before its children. A shim adopts the orphans of its containers."""
    found = host.all_children(shim)
    for pid in found:
        found.extend(host.all_children(pid))
    return found


def _states(pid: int) -> set[str]:
    """The states of a process's threads, as letters of proc_pid_stat(5)."""
    states = set()
    with contextlib.suppress(OSError):  # it has ended
        for thread in os.listdir(f'/proc/{pid}/task'):
            with contextlib.suppress(OSError):
                states.add(host.read_file(f'/proc/{pid}/task/{thread}/stat').rpartition(b') ')[2][:1].decode())
    return states
