"""What the forks of a supervisor inherit. Each module costs a cluster memory and start time."""

from __future__ import annotations

import subprocess
import sys

import pytest

from kubeling.packages import PACKAGES

LAUNCHER = 'import kctl.main, kctl.verbs.cluster, kubeling.cluster.lifecycle.start\n'
MODULES_MAX = {'store': 238, 'node': 537}
"""How many of our modules a fork may have, with those of `kctl`. The number of others depends on Python's release."""


def modules_after(program):
    script = f'{program}\nimport sys\nprint(*sys.modules)'
    return subprocess.check_output([sys.executable, '-c', script], text=True).split()


@pytest.mark.parametrize('role', MODULES_MAX)
def test_a_fork_has_a_bounded_number_of_our_modules(role):
    load = f'from kubeling.cluster.settings.components import ENTRIES\nENTRIES[{role!r}].load()'
    packages = [name.partition('.')[0] for name in modules_after(LAUNCHER + load)]
    assert sum(package in PACKAGES for package in packages) <= MODULES_MAX[role]


def test_the_supervisor_imports_the_proxy_for_the_agents():
    """An agent that imported it later might get the files of another release."""
    assert 'knode.agent.network' in modules_after('import knode.agent.main')
