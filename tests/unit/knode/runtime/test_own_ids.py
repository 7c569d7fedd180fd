"""The ranges of user ids for pods with `hostUsers: false`."""

import os

import pytest

from knode.runtime.shim import own_ids

pytestmark = pytest.mark.needs('linux')


def test_a_freed_range_is_given_out_again_only_after_all_others(tmp_path, monkeypatch):
    monkeypatch.setattr(own_ids, 'PODS_MAX', 3)
    firsts = []
    for _ in range(4):
        locks = os.open(tmp_path / 'locks', os.O_RDWR | os.O_CREAT)
        firsts.append(own_ids.reserve_range(locks))
        os.close(locks)  # as at the end of a shim
    assert firsts == [own_ids.FIRST + slot * own_ids.COUNT for slot in (0, 1, 2, 0)]
