"""What a node confirms just before it deletes a volume's files, or changes their owners."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from kcore.env import Env
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.state import STATE_FILE, latest


def live_pods(nodes: Iterable[Path], env: Env) -> list[Path]:
    """The directories of these agents' pods that may have a sandbox. Raises OSError."""
    pods = (node / 'pods' / uid for node in nodes for uid in env.disk.listdir(node / 'pods'))
    return [pod for pod in pods if _may_run(pod, env)]


def _may_run(pod: Path, env: Env) -> bool:
    try:
        state = latest(env.disk.read(pod / STATE_FILE))
    except (FileNotFoundError, NotADirectoryError):  # it has no sandbox
        return False
    except ValueError:  # a damaged state does not prove that its shim has ended
        return True
    return is_running(state['pid'], state['start_ticks'], pod)


def objection_of_pods(directory: str, nodes: Iterable[Path], env: Env) -> str:
    """Why a directory's files have to stay for a pod of these agents; empty if no pod has it. Raises OSError."""
    wanted = os.path.realpath(directory)
    for pod in live_pods(nodes, env):
        volumes = pod / 'volumes'
        if any(os.path.realpath(volumes / name) == wanted for name in env.disk.listdir(volumes)):
            return f'the files stay while the pod with the uid {pod.name} has the volume'
    return ''
