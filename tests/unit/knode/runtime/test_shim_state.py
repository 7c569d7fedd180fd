"""Tests of the shim's state log, `shim.json`."""

from __future__ import annotations

import pytest

from knode.runtime.shim.state import STATE_FILE, StateLog, latest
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
