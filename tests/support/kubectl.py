"""The kubectl of the PATH, and the other releases that this machine has."""

from __future__ import annotations

import shutil

import pytest

KUBECTL = shutil.which('kubectl') or 'kubectl'
"""A test that runs it has `needs('kubectl')`."""
OTHERS = {f'1.{minor}': path for minor in range(27, 38) if (path := shutil.which(f'kubectl.1.{minor}'))}
KUBECTLS = [
    pytest.param(KUBECTL, id='kubectl', marks=pytest.mark.needs('kubectl')),
    *(pytest.param(path, id=version, marks=pytest.mark.repetition) for version, path in OTHERS.items()),
]
