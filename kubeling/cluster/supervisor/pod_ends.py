"""End the pods of a stopped node. Their shims outlive the agent on purpose."""

import asyncio
import contextlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil

from kcore.env import Env
from knode.agent.termination import PodTermination, needs_order
from knode.localvolumes.pause import resume_abandoned
from knode.pods import helpers, memory_volumes
from knode.pods.checkpoint import CHECKPOINT_FILE, Checkpoint, Checkpoints
from knode.pods.model import SIGNAL_GRACE_S
from knode.runtime.door.shims import ask_to_close, discard_control_groups, end_all, is_running, read_state
from kubeling.cluster.directory.processes import wait_for_exit

MARGIN_S = 3.0
"""Time in addition to a pod's grace period, before its shim is killed."""
GRACE_S = 30.0
"""The grace period of a pod that names none."""


@dataclass(frozen=True, slots=True)
class Pod:
    """A pod that may be running."""

    directory: Path
    state: Mapping[str, Any]
    """The pod's state, as its shim has written it."""
    checkpoint: Checkpoint | None

    @property
    def grace_s(self) -> float:
        spec = self.checkpoint.pod['spec'] if self.checkpoint else {}
        return float(spec.get('terminationGracePeriodSeconds', GRACE_S))


def stop_pods(data: Path, nodes: Iterable[str], env: Env) -> int:
    """Terminate the pods of these nodes concurrently, and return how many ran. The agents must have stopped."""
    nodes = list(nodes)
    for node in nodes:
        resume_abandoned(data / node, env)
        helpers.resume_stopped(data / node, env)  # else their containers would get no SIGTERM
    pods = [pod for node in nodes for pod in _pods(data / node, env)]
    shims = _shims(pods)

    async def close_all() -> float:
        return max(await asyncio.gather(*(_close(pod, shim, env) for shim, pod in shims.items())), default=0.0)

    wait_for_exit(shims, asyncio.run(close_all()) + MARGIN_S)
    end_all([pod.state for pod in pods], [pod.directory for pod in pods])
    for node in nodes:
        memory_volumes.discard(data / node, [pod.directory.name for pod in shims.values()])
        discard_control_groups(env, data / node)
    return len(shims)


def _shims(pods: Iterable[Pod]) -> dict[psutil.Process, Pod]:
    shims = {}
    for pod in pods:
        with contextlib.suppress(psutil.Error):
            if is_running(pod.state['pid'], pod.state['start_ticks'], pod.directory):
                shims[psutil.Process(pod.state['pid'])] = pod
    return shims


def kill_pods(node: Path, env: Env) -> None:
    """End the pods in a node's directory at once, as a power cut would. Its agent must have stopped."""
    pods = list(_pods(node, env))
    end_all([pod.state for pod in pods], [pod.directory for pod in pods])
    memory_volumes.discard(node)
    discard_control_groups(env, node)


def longest_grace_s(data: Path, env: Env) -> float:
    """What the slowest pod of a data directory may take to end."""
    nodes = [name for name in env.disk.listdir(data) if name.startswith('node-')]
    return max((pod.grace_s for node in nodes for pod in _pods(data / node, env)), default=0.0)


async def _close(pod: Pod, shim: psutil.Process, env: Env) -> float:
    """Stop a pod's containers in their order, and then its shim. Returns how long that may still take."""
    grace_s = pod.grace_s
    if pod.checkpoint and pod.checkpoint.handle and needs_order(pod.checkpoint.pod):
        await PodTermination(env, pod.directory, pod.checkpoint, grace_s).run()
        grace_s = SIGNAL_GRACE_S
    return ask_to_close(pod.directory, shim, grace_s)


def _pods(node: Path, env: Env) -> Iterator[Pod]:
    root = Checkpoints(env, node).root
    for name in env.disk.listdir(root):
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, ValueError):
            state = read_state(env.disk, root / name)
            yield Pod(root / name, state, _checkpoint(root / name, env))


def _checkpoint(directory: Path, env: Env) -> Checkpoint | None:
    try:
        return Checkpoint.from_json(env.disk.read(directory / CHECKPOINT_FILE))
    except OSError, ValueError, KeyError, TypeError:
        return None
