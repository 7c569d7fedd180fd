"""Ends the pods of a supervisor that stops, also if its files were replaced by those of a later release.

A supervisor of a single process has not imported `pod_ends` by then, and a later one would need the later `kcore`.
Those of 0.2.1 and 0.3.0 import even this module only then, so it may import nothing that differs between the releases.
"""

from __future__ import annotations

import pickle
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from kcore.env import Env
from kcore.replaced_files import are_replaced


def stop_pods(data: Path, nodes: Iterable[str], env: Env) -> None:
    """End the pods of stopped nodes, in a process that has the modules of only one release."""
    if 'kubeling.cluster.supervisor.pod_ends' not in sys.modules and are_replaced():
        request = pickle.dumps((data, 'stop_pods', list(nodes)))
        subprocess.run([sys.executable, '-P', '-m', 'kctl.local', '0'], input=request, check=True)
        return
    from kubeling.cluster.supervisor import pod_ends  # noqa: PLC0415 — the store and the API server start without the agent

    pod_ends.stop_pods(data, nodes, env)
