"""The directory of a running pod, for tests without an agent."""

import json
from pathlib import Path

from kcore.statefile import add_checksum
from knode.node.linux import host
from knode.runtime.shim.state import STATE_FILE


def pod_directory(node: Path, shim: int, *volumes: str) -> Path:
    """Make a process the shim of a pod of this node, which mounts these directories."""
    directory = node / 'pods' / f'uid-{shim}'
    (directory / 'volumes').mkdir(parents=True)
    for number, volume in enumerate(volumes):
        (directory / 'volumes' / str(number)).symlink_to(volume)
    (directory / STATE_FILE).write_bytes(
        add_checksum(json.dumps({'pid': shim, 'start_ticks': host.start_ticks(shim)}).encode())
    )
    return directory
