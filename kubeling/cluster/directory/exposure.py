"""Notices a data directory in which the cluster's keys are not private."""

import stat
from collections.abc import Iterator

from kcore import presence
from kubeling.cluster.settings.layout import Layout

_OF_OTHERS = stat.S_IRGRP | stat.S_IROTH


def open_keys(layout: Layout) -> Iterator[str]:
    """Yield a warning if other users may read the kubeconfig.

    Each start writes that file with mode 0600, as it does all keys. So any other mode comes from the file system.
    """
    mode = stat.S_IMODE(layout.kubeconfig.stat().st_mode) if presence.exists(layout.kubeconfig) else 0
    if mode & _OF_OTHERS:
        yield (
            f"{layout.kubeconfig} has mode {mode:04o}, so other users may read the cluster's keys. "
            'If its file system keeps no modes, as with NTFS or FAT, choose a --data-dir on another.'
        )
