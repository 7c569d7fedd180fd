"""Adapts lightkube to test clusters.

In a pod, as in many CI systems, lightkube prefers the pod's account to KUBECONFIG. Source: config/kubeconfig.py.
"""

import inspect
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kubeling.testing.clients.library import Library, Point
from kubeling.testing.clients.trial import Switch

LIBRARY = Library('lightkube', '0.15', '1.0')


@contextmanager
def adapted() -> Iterator[Point]:
    """Let the default of `from_env(service_account)` name a directory that does not exist."""
    before: dict[Any, tuple[object, ...]] = {}

    def point(kubeconfig: Path) -> None:
        from_env = _from_env()
        if from_env is not None:
            from_env.__defaults__ = (f'{kubeconfig}.absent', *before.setdefault(from_env, from_env.__defaults__)[1:])

    try:
        yield point
    finally:
        for function, defaults in before.items():
            function.__defaults__ = defaults


async def follows(switch: Switch) -> bool:
    decoy = switch()
    return bool(sys.modules['lightkube'].KubeConfig.from_env().get().cluster.server == decoy.server)


def _from_env() -> Any:
    """The function behind `KubeConfig.from_env`, if its first default is that of `service_account`; otherwise None."""
    if not LIBRARY.is_imported:
        return None
    try:
        function = sys.modules['lightkube'].KubeConfig.from_env.__func__
    except AttributeError:  # `follows` finds out whether this release needs an adaptation
        return None
    signature = inspect.getfullargspec(function)
    return function if signature.defaults and signature.args[-len(signature.defaults)] == 'service_account' else None
