"""`python -m kctl.local FD`: does for a supervisor of an earlier release what its own modules no longer can.

The descriptor has a pickled tuple: the data directory, the name of one of these functions, and its further arguments.
"""

from __future__ import annotations

import os
import pickle
import socket
import sys
from collections.abc import Callable
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.directory.logs import STDERR, LogFile
from kubeling.cluster.directory.processes import call_oneself
from kubeling.cluster.settings.components import SHARED_PROCESS, Component
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.supervisor import child, single_process
from kubeling.cluster.supervisor.warm import PreloadedComponents


def become(data: Path, component: Component, ready: int) -> int:
    _take_name(data, component.name)
    return child.serve(component, PreloadedComponents(), ready)


def host(data: Path, components: list[Component], line: int) -> int:
    log = _take_name(data, SHARED_PROCESS)
    return single_process.main(Layout.load_or_default(data, Env.real()), components, socket.socket(fileno=line), log)


def stop_pods(data: Path, nodes: list[str]) -> int:
    from kubeling.cluster.supervisor import pod_ends  # noqa: PLC0415 — an API server needs nothing of the agent

    pod_ends.stop_pods(data, nodes, Env.real())
    return 0


def _take_name(data: Path, name: str) -> LogFile:
    """Give this process the title and the log of a component."""
    call_oneself(name, data)
    sys.stdout = sys.stderr = log = LogFile(Layout(data).log(name), STDERR)
    return log


def main() -> int:
    with os.fdopen(int(sys.argv[1]), 'rb') as request:
        data, name, *arguments = pickle.load(request)  # noqa: S301 — from our supervisor
    functions: dict[str, Callable[..., int]] = {'become': become, 'host': host, 'stop_pods': stop_pods}
    return functions[name](data, *arguments)


if __name__ == '__main__':
    sys.exit(main())
