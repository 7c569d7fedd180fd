"""Removes what a script has left: its processes, its temporary files, and what its nodes keep elsewhere."""

import contextlib
import os
import sys
import time
from collections.abc import Collection, Iterator
from pathlib import Path

import psutil

from kcore.env import Env
from knode.images.layers.removal import remove_tree

KILL_S = 60.0
"""The longest wait for killed processes. One may hang in the kernel, or belong to another user."""
POLL_S = 0.01
NODE_DEPTH = 6
"""How far below a script's directory the directories of its nodes lie at most."""


def remove(name: str, directory: Path, spared: Collection[psutil.Process] = ()) -> bool:
    """Kill the descendants of this process, then remove the directory. Returns whether all is gone.

    On Linux this process must be a subreaper, so that daemons remain its descendants.
    spared: children that are left alone.
    """
    survivors = _kill_descendants(spared)
    if sys.platform != 'linux':
        survivors += _kill_marked(mark_of(directory))
    if survivors:
        print(f'{name}: these processes do not end: {", ".join(str(one.pid) for one in survivors)}', file=sys.stderr)
    try:
        for node in _nodes(directory):
            _discard(node)
        remove_tree(directory)
    except OSError as error:
        print(f'{name}: {error}', file=sys.stderr)
        return False
    return not survivors


def _kill_descendants(spared: Collection[psutil.Process]) -> list[psutil.Process]:
    """Kill and reap until no child is left, and return those that remain after KILL_S.

    A process that was forked during one pass becomes a child when its parent dies, so a later pass finds it.
    """
    deadline = time.monotonic() + KILL_S
    while children := [child for child in psutil.Process().children() if child not in spared]:
        if time.monotonic() > deadline:
            break
        _kill_with_descendants(children)
        time.sleep(POLL_S)
        for child in children:
            os.waitpid(child.pid, os.WNOHANG)
    return children


def mark_of(directory: Path) -> str:
    """The name of the variable that all processes of the script with this directory inherit.

    Each script has another, so that one which runs inside another keeps both marks.
    """
    return directory.name.replace('kubeling-', 'KUBELING_GUARDED_')


def _kill_marked(mark: str) -> list[psutil.Process]:
    """Kill the processes that have this variable, and return those that remain after KILL_S."""
    deadline = time.monotonic() + KILL_S
    while (marked := list(_marked(mark))) and time.monotonic() < deadline:
        _kill_with_descendants(marked)
        time.sleep(POLL_S)
    return marked


def _marked(mark: str) -> Iterator[psutil.Process]:
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error, OSError):  # it has ended, or is another user's
            if mark in process.environ():
                yield process


def _kill_with_descendants(processes: list[psutil.Process]) -> None:
    victims = list(processes)
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            victims += process.children(recursive=True)
    for victim in victims:
        with contextlib.suppress(psutil.NoSuchProcess, psutil.AccessDenied):
            victim.kill()


def _discard(node: Path) -> None:
    """Remove what a node keeps outside its directory. Most scripts have no node, and need not pay for these imports."""
    from knode.pods import memory_volumes  # noqa: PLC0415
    from knode.runtime import cgroups  # noqa: PLC0415

    memory_volumes.discard(node)
    cgroups.discard(Env.real(), node)


def _nodes(directory: Path) -> Iterator[Path]:
    """The data directories of nodes. Their own contents are not searched, because pods have written those."""
    for parent, folders, _ in os.walk(directory):
        nodes = {folder for folder in folders if folder.startswith('node-')}
        yield from (Path(parent, node) for node in nodes)
        if len(Path(parent).relative_to(directory).parts) < NODE_DEPTH:
            folders[:] = set(folders) - nodes
        else:
            folders.clear()
