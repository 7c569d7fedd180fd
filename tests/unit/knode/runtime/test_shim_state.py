"""Tests of the shim's state log, `shim.json`."""

from __future__ import annotations

import os

import pytest

from knode.runtime.shim.state import STATE_BYTES_MAX, STATE_FILE, StateLog, latest
from tests.support.damage import flipped


def test_the_last_intact_state_in_the_log_counts():
    whole = b'{"containers": []}\n{"containers": [1]}\n'
    torn = b'{"containers": [1, 2'
    assert latest(whole + torn) == {'containers': [1]}
    with pytest.raises(ValueError, match='no whole state'):
        latest(torn)


def test_no_flipped_bit_changes_or_loses_the_last_state(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    log = StateLog()
    last = {'containers': [{'id': 'c', 'exit_code': 0}]}
    for state in ({'containers': []}, last):
        log.write(state, sync=False)
    data = (tmp_path / STATE_FILE).read_bytes()
    assert all(latest(flipped(data, bit)) == last for bit in range(8 * len(data)))


@pytest.fixture
def synced(tmp_path, monkeypatch):
    """The inodes that have been synced, in a pod's directory as the working directory."""
    (tmp_path / 'pod').mkdir()
    monkeypatch.chdir(tmp_path / 'pod')
    inodes = set()
    monkeypatch.setattr(os, 'fsync', lambda fd: inodes.add(os.fstat(fd).st_ino))
    return inodes


def way_to_the_log():
    return {os.stat(path).st_ino for path in (STATE_FILE, '.', '..')}


def test_a_synced_state_is_found_after_a_power_cut(synced):
    log = StateLog()
    log.write({'containers': []}, sync=False)
    assert synced == set()
    log.write({'containers': [1]}, sync=True)
    assert synced == way_to_the_log()


def test_a_file_that_replaces_a_synced_log_is_synced(synced):
    log = StateLog()
    log.write({'containers': [1]}, sync=True)
    synced.clear()
    log.write({'containers': [1], 'fact': 'x' * STATE_BYTES_MAX}, sync=False)
    assert synced == way_to_the_log()
