"""The supervisor's periodic work, and the fork in which it is done."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys

import pytest

from kcore.env import Env
from kcore.statefile import add_checksum
from knode.node.linux.host import start_ticks
from kubeling.cluster.directory.processes import in_a_fork
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout

UPGRADED = """
import sys
from pathlib import Path
import kcore
from kcore.env import Env
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.supervisor.upkeep import LocalUpkeep

class LaterRelease:
    def find_spec(self, name, *_):
        if name.startswith(('kcore', 'knode', 'kubeling')):
            raise ImportError(f'{name} needs a later kcore')

layout = Layout.load(Path(sys.argv[1]), Env.real())
upkeep = LocalUpkeep(layout, Env.real(), print)
kcore.__version__ = '0.0.0'
sys.meta_path.insert(0, LaterRelease())
assert upkeep.look() == ''
for component in all_components(layout):
    assert upkeep.replan(component) == component
upkeep.stop_pods(['node-1'])
"""
"""Does what a supervisor does after its files were replaced by a release of which it can import nothing."""

SINGLE_PROCESS = """
import os, sys
from pathlib import Path
import kcore
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.supervisor import single_process

def report(*_):
    print([name for name in sys.modules.keys() - loaded if name.startswith('k')])
    sys.exit()

loaded = set(sys.modules)
kcore.__version__ = '0.0.0'
os.execv = report
single_process.process.main = lambda *_: sys.exit('it did not restart')
single_process.main(Layout(Path()), [], sys.stdout, None)
"""
"""Begins a single process after the files were replaced. It prints which of our modules it loads before its restart."""


def test_a_single_process_restarts_before_it_imports_anything_of_a_later_release():
    assert subprocess.check_output([sys.executable, '-c', SINGLE_PROCESS], text=True) == '[]\n'


def test_a_supervisor_goes_on_and_ends_its_pods_after_its_files_were_replaced(tmp_path):
    ClusterPlan(Layout(tmp_path), Env.real()).prepare()
    Layout(tmp_path).save(Env.real())
    pod = tmp_path / 'node-1' / 'pods' / 'uid'
    pod.mkdir(parents=True)
    with subprocess.Popen(['cat'], stdin=subprocess.PIPE) as shim:
        state = {'pid': shim.pid, 'start_ticks': start_ticks(shim.pid), 'containers': []}
        (pod / 'shim.json').write_bytes(add_checksum(json.dumps(state).encode()))
        reported = subprocess.check_output([sys.executable, '-c', UPGRADED, tmp_path], text=True)
        assert shim.poll() == -signal.SIGTERM
    assert 'kctl cluster restart' in reported


def test_work_in_a_fork_returns_its_result_or_its_error_and_leaves_nothing_behind():
    seen = []
    assert in_a_fork(lambda: seen.append(1) or seen) == [1]
    assert seen == []
    with pytest.raises(FileNotFoundError):
        in_a_fork(lambda: os.stat('/no/such/file'))
    with pytest.raises(ClusterError, match='was killed'):
        in_a_fork(lambda: os.kill(os.getpid(), signal.SIGKILL))
