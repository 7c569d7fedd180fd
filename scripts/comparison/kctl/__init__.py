"""Compares `kctl` with the kubectl of the PATH."""

from __future__ import annotations

import shutil

from scripts.lab.upstream import SetupError


def require_kubectl() -> None:
    if not shutil.which('kubectl'):
        raise SetupError('kubectl is not in the PATH; conda-forge has it as kubernetes-client')
