"""The code of Kubeling's earlier releases, from Git's history. A test that uses it has `needs('history')`."""

import subprocess
import sys
from pathlib import Path
from types import ModuleType
from unittest import mock

from tests.support.paths import ROOT

COMMITS = {
    '0.1.0': '7cb9d41',
    '0.2.0': '7e61afc',
    '0.2.1': '5ae80fc9',
    '0.3.0': 'f4368b80',
    '0.4.0': 'f6df9a57',
    '0.5.0': '3227fc3b',
    '0.6.0': 'd89427f7',
    '0.7.0': 'e8de5c50',
    '0.8.0': 'dc5c78ae5',
    '0.9.0': '3cf97a47f',
}
LAST = list(COMMITS)[-1]


def since(release: str) -> list[str]:
    """A release and all later ones."""
    releases = list(COMMITS)
    return releases[releases.index(release) :]


def check_out(release: str, directory: Path, *packages: str) -> None:
    """Write the named packages of a release into a directory, or all its packages."""
    archive = subprocess.check_output(['git', '-C', ROOT, 'archive', COMMITS[release], *(packages or ['k*'])])
    directory.mkdir(exist_ok=True)
    subprocess.run(['tar', '-xC', directory], input=archive, check=True)


def module_of(release: str, path: str) -> ModuleType:
    """One file of a release as a module. What it imports is today's code."""
    module = ModuleType(f'{path} of {release}')
    source = subprocess.check_output(['git', '-C', ROOT, 'show', f'{COMMITS[release]}:{path}'])
    with mock.patch.dict(sys.modules, {module.__name__: module}):  # `dataclass` looks its module up
        exec(compile(source, module.__name__, 'exec'), module.__dict__)
    return module
