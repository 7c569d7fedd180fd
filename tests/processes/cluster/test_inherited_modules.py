"""What the forks of a supervisor inherit. Each module costs a cluster memory and start time."""

from __future__ import annotations

import subprocess
import sys

import pytest

from kubeling.packages import PACKAGES

LAUNCHER = 'import kctl.main, kctl.verbs.cluster, kubeling.cluster.lifecycle.start\n'
UNLOAD = 'from kubeling.cluster.supervisor.warm import unload_command_line\nunload_command_line()\n'
MODULES_MAX = {'store': 220, 'node': 505}
"""How many of our modules a fork may have. The number of other modules depends on the release of Python."""


def modules_after(program):
    script = f'{program}\nimport sys\nprint(*sys.modules)'
    return subprocess.check_output([sys.executable, '-c', script], text=True).split()


@pytest.mark.parametrize('role', MODULES_MAX)
def test_a_fork_has_a_bounded_number_of_our_modules_and_none_of_the_command_line(role):
    load = f'from kubeling.cluster.settings.components import ENTRIES\nENTRIES[{role!r}].load()'
    packages = [name.partition('.')[0] for name in modules_after(LAUNCHER + UNLOAD + load)]
    assert {'kctl', 'click'} & set(packages) == set()
    assert sum(package in PACKAGES for package in packages) <= MODULES_MAX[role]


def test_a_program_that_is_not_kctl_keeps_its_click():
    assert 'click.core' in modules_after(f'import click\n{UNLOAD}')


def test_the_supervisor_imports_the_proxy_for_the_agents():
    """An agent that imported it later might get the files of another release."""
    assert 'knode.agent.network' in modules_after('import knode.agent.main')
