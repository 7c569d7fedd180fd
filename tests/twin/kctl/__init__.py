"""Compares `kctl` with the kubectl of the PATH."""

import shutil

from tests.lab.genuine import require_real_program
from tests.lab.upstream import SetupError


def require_kubectl() -> None:
    """Raises SetupError unless the PATH has the real kubectl. That of `kctl envtest` can be `kctl`."""
    kubectl = shutil.which('kubectl')
    if not kubectl:
        raise SetupError('kubectl is not in the PATH; conda-forge has it as kubernetes-client')
    require_real_program(kubectl)
