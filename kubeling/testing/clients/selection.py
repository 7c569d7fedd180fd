"""Points the clients of this process and of its children at a test cluster, and away from the user's own."""

import os
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kubeling.cluster.access.environment import CLUSTER_VARIABLES, child_environment, set_variables
from kubeling.testing.clients import kr8s, kubernetes, kubernetes_asyncio, lightkube, trial
from kubeling.testing.clients.library import UNTESTED, Point

ADAPTATIONS = (kr8s, kubernetes, kubernetes_asyncio, lightkube)
_kubeconfigs: dict[object, Path] = {}
"""The kubeconfigs of the open blocks. The last one is in effect."""
_points: list[Point] = []
_passed_trial: set[str] = set()
"""The names of the libraries that have passed their trial in this process."""
_undo = ExitStack()
_lock = threading.Lock()


@contextmanager
def pointing_at(kubeconfig: Path) -> Iterator[None]:
    """Point the client libraries at a cluster during the block. Blocks may end in any order.

    Raises UsageError if the process has imported a client library that could reach the user's own cluster.
    """
    with _lock:
        if not _kubeconfigs:
            _undo.callback(set_variables, {name: os.environ[name] for name in CLUSTER_VARIABLES if name in os.environ})
            _points[:] = (_undo.enter_context(adaptation.adapted()) for adaptation in ADAPTATIONS)
        _kubeconfigs[key := object()] = kubeconfig
    try:
        with _lock:
            _try_untested_releases()
            _activate()
        yield
    finally:
        with _lock:
            del _kubeconfigs[key]
            _activate()


def is_pointing() -> bool:
    """Whether the clients are pointed at a test cluster."""
    return bool(_kubeconfigs)


def _try_untested_releases() -> None:
    for adaptation in ADAPTATIONS:
        library = adaptation.LIBRARY
        if library.name not in _passed_trial and library.needs_trial:
            failure = trial.failure(adaptation.follows, _point_at)
            if failure:
                raise library.refusal(
                    f"could reach your own cluster instead of the test's: {failure}",
                    f'Or give each client `cluster.kubeconfig` yourself, and set {UNTESTED}={library.name}',
                )
            _passed_trial.add(library.name)


def _activate() -> None:
    """Point the clients at the newest open cluster, or back at the user's own if none is open.

    They go straight from one cluster to the next, so that a running thread never sees the user's own in between.
    """
    kubeconfig = next(reversed(_kubeconfigs.values()), None)
    if kubeconfig is None:
        _undo.close()
    else:
        _point_at(kubeconfig)


def _point_at(kubeconfig: Path) -> None:
    set_variables(child_environment(kubeconfig))
    for point in _points:
        point(kubeconfig)
