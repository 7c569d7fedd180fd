"""The search for irreversible steps on stale state finds none, and its trials replay."""

import re
import subprocess
import sys

import pytest

from tests.support.paths import ROOT


def search(*arguments):
    command = [sys.executable, '-m', 'tests.sim.search', *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout, int(re.findall(r'(\d+) trials in', done.stderr)[-1])


def test_a_seeded_sample_of_the_trials_is_clean():
    assert search('--share=0.01', '--seed=1')[1] > 50


@pytest.mark.timeout(1800)
def test_all_trials_are_clean():
    assert search('--jobs=2')[1] > 4000


def test_a_trial_replays_exactly_by_its_name():
    story, _ = search('job/2/kill-before')
    assert 'FAULT: kill-before' in story
    assert search('job/2/kill-before')[0] == story
