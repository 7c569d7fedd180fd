"""The record of the newest release is complete."""

import subprocess
import sys
from pathlib import Path

import pytest

from kcore import __version__
from tests.support.paths import ROOT, TESTS
from tests.support.releases import LAST, check_out

FOLDER = TESTS / 'released'


@pytest.mark.needs('history')
def test_the_record_of_the_newest_release_has_exactly_its_names_and_parameters(tmp_path: Path) -> None:
    """A tree whose version is no development version is itself the newest release."""
    release = __version__
    tree = ROOT
    if '.dev' in __version__:
        release = LAST
        tree = tmp_path
        check_out(release, tree)
    names = subprocess.check_output([sys.executable, FOLDER / 'surface.py'], cwd=tree, text=True)
    assert names.splitlines() == (FOLDER / f'{release}.txt').read_text().splitlines()
