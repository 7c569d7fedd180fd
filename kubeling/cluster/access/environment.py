"""The environment that points a child process at a test cluster, and away from the user's own."""

from __future__ import annotations

import os
from pathlib import Path

NAMES = ('KUBECONFIG', 'KUBECACHEDIR', 'KUBERNETES_SERVICE_HOST', 'KUBERNETES_SERVICE_PORT')
"""The variables that select a cluster. With the last two, clients in a CI pod would prefer the cluster that runs it."""


def variables(kubeconfig: Path) -> dict[str, str]:
    """The environment for a child process."""
    own = {'KUBECONFIG': str(kubeconfig), 'KUBECACHEDIR': str(kubeconfig.parent / 'cache')}
    return {name: value for name, value in os.environ.items() if name not in NAMES} | own
