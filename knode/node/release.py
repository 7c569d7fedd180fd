"""The agent remembers the cluster's gates, because it runs static pods while the API is away."""

from pathlib import Path

import structlog

from kclient.release import Release
from kcore.env import Disk
from kcore.features.gates import Gates, parse_announced_gates
from kcore.statefile import read_state, write_state
from knode.node.keeper import CIDR_FILE

log = structlog.get_logger('knode.node')

FILE = 'release.json'


def saved_gates(disk: Disk, data_dir: Path) -> Gates | None:
    try:
        return parse_announced_gates(read_state(disk, data_dir / FILE)['gates'])
    except FileNotFoundError, ValueError:
        return None


def persist_gates(release: Release, disk: Disk, data_dir: Path) -> None:
    """Start from the saved gates, and save each change. A node that is older than the file ran the oldest release."""
    file = data_dir / FILE

    def save() -> None:
        try:
            write_state(disk, file, {'gates': release.gates.text}, sync=False)
        except OSError as e:
            log.warning('the release was not saved', err=str(e))

    saved = saved_gates(disk, data_dir)
    if not release.known.is_set():
        release.gates = saved or (parse_announced_gates('') if disk.exists(data_dir / CIDR_FILE) else release.gates)
    if release.gates != saved:
        save()
    release.on_change(save)
