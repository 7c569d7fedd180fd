"""Points the clients of this process and of its children at a test cluster, and away from the user's own."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kubeling.cluster.access.environment import NAMES, variables
from kubeling.testing.clients import kr8s, kubernetes, kubernetes_asyncio, lightkube
from kubeling.testing.clients.library import Point

ADAPTATIONS = (kr8s, kubernetes, kubernetes_asyncio, lightkube)
_kubeconfigs: dict[object, Path] = {}
"""The kubeconfigs of the open blocks. The last one is in effect."""
_points: list[Point] = []
_undo = ExitStack()
_lock = threading.Lock()


@contextmanager
def pointing_at(kubeconfig: Path) -> Iterator[None]:
    """Point the client libraries at a cluster during the block. Blocks may end in any order.

    Raises UsageError if the process has imported an untested client library.
    """
    for adaptation in ADAPTATIONS:
        adaptation.LIBRARY.check()
    with _lock:
        if not _kubeconfigs:
            _undo.callback(_export, {name: os.environ[name] for name in NAMES if name in os.environ})
            _points[:] = (_undo.enter_context(adaptation.adapted()) for adaptation in ADAPTATIONS)
        _kubeconfigs[key := object()] = kubeconfig
        _activate()
    try:
        yield
    finally:
        with _lock:
            del _kubeconfigs[key]
            _activate()


def _activate() -> None:
    """Point the clients at the newest open cluster, or back at the user's own if none is open.

    They go straight from one cluster to the next, so that a running thread never sees the user's own in between.
    """
    kubeconfig = next(reversed(_kubeconfigs.values()), None)
    if kubeconfig is None:
        _undo.close()
        return
    _export(variables(kubeconfig))
    for point in _points:
        point(kubeconfig)


def _export(values: Mapping[str, str]) -> None:
    for name in NAMES:
        if name in values:
            os.environ[name] = values[name]
        else:
            os.environ.pop(name, None)
