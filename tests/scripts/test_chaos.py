"""The fault-injection script of the README, in short form."""

from __future__ import annotations

import random
import re
import subprocess
import sys

import pytest

from scripts.chaos_runs import bits
from scripts.chaos_runs.member import Controls
from scripts.lab.localcluster import ROOT


def chaos(*flags: str) -> str:
    argv = [sys.executable, '-m', 'scripts.chaos_runs', '--seed', '1', *flags]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.endswith('clean (seed 1)\n')
    assert int(re.search(r'^faults (\d+)', done.stdout, re.MULTILINE)[1]) > 0
    return done.stdout


@pytest.mark.e2e
def test_a_store_under_faults_loses_no_acknowledged_write():
    chaos('--seconds', '5')


@pytest.mark.e2e
@pytest.mark.needs('minutes')
@pytest.mark.parametrize('fault', ['power cut of all', 'flipped bit'])
def test_a_store_survives_power_cuts_and_flipped_bits(fault):
    assert fault in chaos('--seconds', '10', '--only', fault)


@pytest.mark.e2e
@pytest.mark.needs('root', 'lab', 'loop-devices', 'e2fsprogs', 'mount', 'faketime')
@pytest.mark.parametrize('fault', ['power cut during a start', 'clock -2d'])
def test_a_whole_cluster_keeps_its_contents_under_chaos(fault):
    assert fault in chaos('--cluster', '--seconds', '0', '--stores', '1', '--only', fault)


def test_a_power_cut_takes_only_what_was_not_synced(tmp_path):
    controls, file = Controls(tmp_path / 'controls'), tmp_path / 'log'
    synced, unsynced, tails = b's' * 700, b'u' * 3000, set()
    for seed in range(20):
        file.write_bytes(synced + unsynced)
        controls.note_of(file).write_text(f'{len(synced)} {file}')
        assert controls.lose_unsynced(random.Random(seed)) == len(unsynced)
        assert file.read_bytes().startswith(synced)
        tails.add(file.read_bytes().removeprefix(synced))
    assert b'' in tails
    assert any(b'\0u' in tail for tail in tails), 'a later sector may arrive without an earlier one'


def test_chaos_flips_exactly_one_bit_of_the_chosen_value(tmp_path):
    file, sound = tmp_path / 'tables', bytes(5000) + b'value' + bytes(5000)
    file.write_bytes(sound)
    assert bits.flip(file, random.Random(1), b'value') in range(5000, 5005)
    assert (int.from_bytes(file.read_bytes()) ^ int.from_bytes(sound)).bit_count() == 1
