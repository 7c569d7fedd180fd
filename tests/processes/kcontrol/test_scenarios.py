"""A few of the twin's scenarios beside the real control plane."""

import subprocess

import pytest

from tests.support.paths import ROOT


@pytest.mark.needs('kube-apiserver')
def test_a_short_run_agrees_with_the_real_control_plane():
    chosen = 'rolls_out$|partition|completes|keeps_a_history|named_ports|smallest|background|follows_other|one_eviction'
    command = [ROOT / 'scripts' / 'twin', 'scenarios', '--short', chosen]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
