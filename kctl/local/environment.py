"""Points the clients of this process and of its children at a test cluster, and away from the user's own."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

NAMES = ('KUBECONFIG', 'KUBECACHEDIR', 'KUBERNETES_SERVICE_HOST', 'KUBERNETES_SERVICE_PORT')
"""The variables that select a cluster. With the last two, clients in a CI pod would prefer the cluster that runs it."""
_READ_AT_IMPORT = [f'{p}.config{m}' for p in ('kubernetes', 'kubernetes_asyncio') for m in ('', '.kube_config')]
"""These modules copy KUBECONFIG into KUBE_CONFIG_DEFAULT_LOCATION once. Source: config/kube_config.py of both."""
_layers: dict[object, dict[str, str]] = {}
"""The stack of variable settings. The last is in effect, and the first is the user's own."""


def variables(kubeconfig: Path) -> dict[str, str]:
    """The environment for a child process."""
    own = {'KUBECONFIG': str(kubeconfig), 'KUBECACHEDIR': str(kubeconfig.parent / 'cache')}
    return {name: value for name, value in os.environ.items() if name not in NAMES} | own


@contextmanager
def pointing_at(kubeconfig: Path) -> Iterator[None]:
    """Point this process's clients at a cluster during the block. Nested blocks may end in any order."""
    if len(_layers) <= 1:
        _layers[None] = {name: os.environ[name] for name in NAMES if name in os.environ}
    _layers[key := object()] = variables(kubeconfig)
    _activate()
    try:
        yield
    finally:
        del _layers[key]
        _activate()


def _activate() -> None:
    layer = next(reversed(_layers.values()))
    for name in NAMES:
        if name in layer:
            os.environ[name] = layer[name]
        else:
            os.environ.pop(name, None)
    for module in filter(None, map(sys.modules.get, _READ_AT_IMPORT)):
        vars(module)['KUBE_CONFIG_DEFAULT_LOCATION'] = layer.get('KUBECONFIG', '~/.kube/config')
    if kr8s := sys.modules.get('kr8s'):  # `api()` returns any earlier client. Source: kr8s/asyncio/_api.py
        kr8s.Api._instances.clear()
    if lightkube := sys.modules.get('lightkube.config.kubeconfig'):  # it prefers a pod's account to KUBECONFIG
        account = f'{layer["KUBECONFIG"]}.absent' if len(_layers) > 1 else lightkube.SERVICE_ACCOUNT
        from_env = lightkube.KubeConfig.from_env.__func__
        from_env.__defaults__ = (account, *from_env.__defaults__[1:])
