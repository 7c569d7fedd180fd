"""Real pods under gVisor, whose kernel lacks the calls that the namespace sandbox needs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.platforms import quickstart


@pytest.mark.needs('root', 'runsc', 'busybox', 'util-linux')
@pytest.mark.timeout(600)
@pytest.mark.repetition
def test_the_quick_start_passes_under_runsc(tmp_path):
    app = quickstart.write(tmp_path / 'app')
    runsc = ['runsc', f'--root={tmp_path}/state', '--network=none', '--ignore-cgroups', 'do']
    argv = ['unshare', '--net', *runsc, 'sh', '-c', quickstart.SCRIPT, str(app)]
    environment = {'PATH': f'{Path(sys.executable).parent}:{os.environ["PATH"]}'}
    done = subprocess.run(argv, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert quickstart.PAGE in done.stdout, done.stdout + done.stderr
