"""The README's test passes in a user's own directory."""

import os
import subprocess
import sys

from tests.support.kubectl import path_without_kubectl
from tests.support.manual.pages import blocks
from tests.support.paths import ROOT


def test_the_example_of_kubeling_testing_passes(tmp_path):
    [example] = blocks((ROOT / 'README.md').read_text(), 'python')
    (tmp_path / 'test_web.py').write_text(example)
    argv = [sys.executable, '-m', 'pytest', '--disable-plugin-autoload', '-p', 'kubeling']  # by its entry point
    env = os.environ | {'PATH': path_without_kubectl(tmp_path / 'programs')}  # a new user has only kctl
    done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert ' 1 passed' in done.stdout
