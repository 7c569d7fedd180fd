"""Delete the data of a stopped cluster, and nothing else: `--data-dir` may name a directory with other files."""

from __future__ import annotations

import re
from pathlib import Path

from kctl.local.layout import ClusterError
from knode.removal import remove_tree

LAYOUT_FILE = 'cluster.json'
OWN = re.compile(
    r'\.lock|\.?((cluster|roster)\.json|kubeconfig|retired|mover-id)(\.[\w.]*tmp)?'
    r'|pki(\.\d+)?|persistent-volumes|(api|node)-\d+|store-\d+(\.\d+)?'
)
COMMON = frozenset({'images', 'logs', 'run'})
"""Folders of a cluster whose names other programs use, too. They stay in a directory that has other files."""


def remove(data: Path) -> list[str]:
    """Returns the names that stay in the directory; empty: it is deleted. Raises ClusterError."""
    names = {path.name for path in data.iterdir()}
    others = {name for name in names if not OWN.fullmatch(name)}
    kept = others if others - COMMON else set()
    # The layout goes last, so that the command can be repeated after a failure.
    paths = [data / name for name in sorted(names - kept, key=LAYOUT_FILE.__eq__)]
    try:
        for path in paths:
            if path.is_dir() and not path.is_symlink():
                remove_tree(path)
            path.unlink(missing_ok=True)
        if not kept:
            data.rmdir()
    except OSError as e:
        raise ClusterError(f'cannot delete {e.filename or data}: {e.strerror or e}.') from e
    return sorted(kept)
