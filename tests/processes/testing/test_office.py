"""With the fixtures' defaults, no process reaches the machine's database or another host at a cluster's address."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.containers.refusals import WITHOUT_NAMESPACES
from tests.support.testing import office


@pytest.mark.needs('userns', 'ip', 'util-linux', 'busybox')
@pytest.mark.parametrize('prefix', [(), WITHOUT_NAMESPACES], ids=['namespaces', 'tracing'])
def test_only_the_clusters_pods_answer_at_its_addresses(tmp_path, prefix):
    shutil.copy(office.__file__, tmp_path / 'test_mine.py')
    in_office = 'unshare', '--net', *(() if os.geteuid() == 0 else ['--map-root-user']), sys.executable, office.__file__
    tests = sys.executable, '-m', 'pytest', '-q', '-p', 'no:cacheprovider'
    environment = {**os.environ, **OFFLINE, 'KNODE_STAND_IN_FILES': 'own'}
    done = subprocess.run(
        [*in_office, *prefix, *tests], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert '7 passed' in done.stdout, done.stdout + done.stderr
