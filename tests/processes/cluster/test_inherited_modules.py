"""What the forks of a supervisor inherit."""

from __future__ import annotations

import subprocess
import sys


def test_the_supervisor_imports_the_proxy_for_the_agents():
    """An agent that imported it later might get the files of another release."""
    script = 'import sys, knode.agent.main; print(*sys.modules)'
    assert 'knode.agent.network' in subprocess.check_output([sys.executable, '-c', script], text=True).split()
