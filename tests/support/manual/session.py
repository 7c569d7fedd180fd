"""Runs the manual's commands on a cluster of real processes."""

from __future__ import annotations

import shlex
import sys

from tests.support.clusters import LocalCluster


def typed(cluster: LocalCluster, command: str) -> str:
    """The output of a command that is typed beside the data directory."""
    python, kubectl, folder = (shlex.quote(str(p)) for p in (sys.executable, cluster.kubectl_path, cluster.data.parent))
    prelude = f'kctl() {{ {python} -m kctl "$@"; }}; kubectl() {{ {kubectl} "$@"; }}; cd {folder}'
    return cluster.run('bash', '-c', f'{prelude}\n{command}').stdout
