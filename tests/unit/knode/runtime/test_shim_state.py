"""Tests of the shim's state log, `shim.json`."""

import os
import socket
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from knode.runtime.shim.container import Container
from knode.runtime.shim.core import Shim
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


@pytest.mark.parametrize('runs_once', [True, False])
def test_an_attempt_is_saved_before_its_program_starts_and_synced_if_it_must_not_run_twice(synced, runs_once):
    def start(*_, **__):
        saved = latest(Path(STATE_FILE).read_bytes())['containers']
        seen.append(([record['id'] for record in saved], synced == way_to_the_log()))

    seen = []
    children = Mock(start=start, is_traced=False, pids=SimpleNamespace(shim=os.getpid(), own=False))
    spec = {'id': 'c-0', 'name': 'c', 'attempt': 0, 'log': 'c.log', 'meta': {}, 'runs_once': runs_once}
    with socket.socket(socket.AF_UNIX) as listener, patch.object(Container, 'open_streams', return_value=([], False)):
        Shim(listener, lambda *_: children).op_start(None, {'spec': spec}, [])
    assert seen == [(['c-0'], runs_once)]
