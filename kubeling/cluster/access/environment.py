"""The environment that points a child process at a test cluster, and away from the user's own."""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

CLUSTER_VARIABLES = ('KUBECONFIG', 'KUBECACHEDIR', 'KUBERNETES_SERVICE_HOST', 'KUBERNETES_SERVICE_PORT')
"""The variables that select a cluster. With the last two, clients in a CI pod would prefer the cluster that runs it."""


def child_environment(kubeconfig: Path, given: Mapping[str, str] = os.environ) -> dict[str, str]:
    """The environment for a child process."""
    own = {'KUBECONFIG': str(kubeconfig), 'KUBECACHEDIR': str(kubeconfig.parent / 'cache')}
    return {name: value for name, value in given.items() if name not in CLUSTER_VARIABLES} | own


def set_variables(values: Mapping[str, str], names: Iterable[str] = CLUSTER_VARIABLES) -> None:
    """Give these variables of this process their values, and remove those that have none."""
    for name in names:
        if name in values:
            os.environ[name] = values[name]
        else:
            os.environ.pop(name, None)
