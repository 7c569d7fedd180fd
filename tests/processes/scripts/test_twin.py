"""Short runs of the twin with upstream's real programs."""

import re
import subprocess

import pytest

from tests.support.paths import ROOT


@pytest.mark.needs('kube-apiserver')
def test_a_short_run_agrees_with_the_real_api_server():
    """Percentages say little about so few requests. Only messages and documented divergences may differ."""
    command = [ROOT / 'scripts' / 'twin', '--category', 'services,creates,updates,tables', '--requests', '1200']
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert re.search(r' of 1,\d{3} requests', done.stdout), done.stderr
    assert ' broke on ' not in done.stdout
    causes = done.stdout.partition('\n| requests |')[0].split('## [')[1:]
    assert [cause for cause in causes if not cause.startswith('message]') and '\n   known: ' not in cause] == []


@pytest.mark.needs('kube-apiserver')
def test_upstreams_controllers_and_scheduler_run_on_our_api_server_without_errors():
    command = [ROOT / 'scripts' / 'twin', 'churn', '--short', '--seconds', '5']
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
