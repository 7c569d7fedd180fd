"""End the pods of a stopped node. Their shims outlive the agent on purpose."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import orjson
import psutil

from kcore.env import Env
from kctl.local.processes import survivors
from knode.pods.checkpoint import FILE, Checkpoint, Checkpoints
from knode.runtime.remains import end_all
from knode.runtime.shim import host
from knode.runtime.shim.core import SOCKET_FILE, TERM_GRACE_S
from knode.runtime.shim.state import STATE_FILE, latest
from knode.runtime.shim_client import connect_socket
from knode.volumes import memory

MARGIN_S = 3.0
"""Beyond a pod's own grace, before its shim is killed."""
GRACE_S = 30.0
"""Of a pod that names none."""


@dataclass(frozen=True, slots=True)
class Pod:
    """One that may run: where, what its shim has written, and what it gets to end."""

    directory: Path
    state: Mapping[str, Any]
    grace_s: float


def stop_pods(data: Path, nodes: Iterable[str], env: Env) -> int:
    """End the pods of these nodes, all at once, each with its own grace. No agent of them may run. How many ran."""
    nodes = list(nodes)
    pods = [pod for node in nodes for pod in _pods(data / node, env)]
    shims, patience_s = [], 0.0
    for pod in pods:
        with contextlib.suppress(psutil.Error):
            if host.start_ticks(pod.state['pid']) == pod.state['start_ticks'] != 0:
                shims.append(psutil.Process(pod.state['pid']))
                patience_s = max(patience_s, _close(pod, shims[-1]))
    survivors(shims, patience_s + MARGIN_S)
    end_all([pod.state for pod in pods])
    for node in nodes:
        memory.discard(data / node)
    return len(shims)


def longest_grace_s(data: Path, env: Env) -> float:
    """What the slowest pod of a data directory may take to end."""
    nodes = [name for name in env.disk.listdir(data) if name.startswith('node-')]
    return max((pod.grace_s for node in nodes for pod in _pods(data / node, env)), default=0.0)


def _close(pod: Pod, shim: psutil.Process) -> float:
    """Ask a shim to end its containers, and itself; returns how long it may take."""
    request = orjson.dumps({'id': 1, 'op': 'close', 'grace_s': pod.grace_s}) + b'\n'
    try:
        with connect_socket(str(pod.directory), SOCKET_FILE) as connection:
            connection.sendall(request)
        return pod.grace_s
    except OSError:  # it hears signals, too, and gives a fixed time then
        shim.terminate()
        return TERM_GRACE_S


def _pods(node: Path, env: Env) -> Iterator[Pod]:
    root = Checkpoints(env, node).root
    for name in env.disk.listdir(root):
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, ValueError):
            state = latest(env.disk.read(root / name / STATE_FILE))
            yield Pod(root / name, state, _grace_s(root / name, env))


def _grace_s(directory: Path, env: Env) -> float:
    try:
        pod = Checkpoint.from_json(env.disk.read(directory / FILE)).pod
        return float(pod['spec'].get('terminationGracePeriodSeconds', GRACE_S))
    except (OSError, ValueError, KeyError, TypeError):
        return GRACE_S
