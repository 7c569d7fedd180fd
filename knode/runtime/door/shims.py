"""End the pods of an agent that has stopped. Their shims outlive it, and are found by their directories."""

import contextlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import orjson
import psutil

from kcore.env import Disk
from knode.runtime.cgroups import discard as discard_control_groups
from knode.runtime.remains import end_all
from knode.runtime.shim.contract import CONTAINER_VARIABLE, SOCKET_FILE, TERM_GRACE_S
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.state import STATE_FILE, latest
from knode.runtime.shim_client import connect_socket

__all__ = ['CONTAINER_VARIABLE', 'ask_to_close', 'discard_control_groups', 'end_all', 'is_running', 'read_state']


def read_state(disk: Disk, pod: Path) -> Mapping[str, Any]:
    """The state that a shim has last written into a pod's directory. Raises OSError and ValueError."""
    return latest(disk.read(pod / STATE_FILE))


def ask_to_close(pod: Path, shim: psutil.Process, grace_s: float) -> float:
    """Ask a shim to end its containers and itself. Returns how long that may take."""
    try:
        with connect_socket(str(pod), SOCKET_FILE) as connection:
            connection.sendall(orjson.dumps({'id': 1, 'op': 'close', 'grace_s': grace_s}) + b'\n')
        return grace_s
    except OSError:  # SIGTERM works too, with a fixed grace period
        with contextlib.suppress(psutil.Error):
            shim.terminate()
        return TERM_GRACE_S
