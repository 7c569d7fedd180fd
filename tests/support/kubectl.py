"""The kubectl of the PATH, and the other releases that this machine has."""

import os
import shutil
from pathlib import Path

import pytest

KUBECTL = shutil.which('kubectl') or 'kubectl'
"""A test that runs it has `needs('kubectl')`."""
OTHERS = {f'1.{minor}': path for minor in range(27, 38) if (path := shutil.which(f'kubectl.1.{minor}'))}
KUBECTLS = [
    pytest.param(KUBECTL, id='kubectl', marks=pytest.mark.needs('kubectl')),
    *(pytest.param(path, id=version, marks=pytest.mark.repetition) for version, path in OTHERS.items()),
]


def path_without_kubectl(folder: Path) -> str:
    """A PATH with all programs of the present one except kubectl, which are linked into a new folder."""
    folder.mkdir()
    for directory in filter(os.path.isdir, os.get_exec_path()):
        for program in Path(directory).absolute().iterdir():
            if program.name != 'kubectl' and not os.path.lexists(folder / program.name):
                (folder / program.name).symlink_to(program)
    return str(folder)
