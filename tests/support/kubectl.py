"""The kubectl of the lock file, and the other releases that this machine has."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

KUBECTL = str(Path(sys.executable).with_name('kubectl'))
OTHERS = {f'1.{minor}': path for minor in range(27, 35) if (path := shutil.which(f'kubectl.1.{minor}'))}
KUBECTLS = [
    pytest.param(KUBECTL, id='locked'),
    *(pytest.param(path, id=version) for version, path in OTHERS.items()),
]
