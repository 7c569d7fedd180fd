"""Locks on files. Two opens of a path exclude each other as two processes do."""

import contextlib
import fcntl
from pathlib import Path

import pytest

from kcore.filelocks import locked


@pytest.mark.parametrize(('first', 'second'), [(False, False), (False, True), (True, False)])
def test_an_exclusive_lock_excludes_any_other_until_its_block_ends(tmp_path: Path, first: bool, second: bool):
    path = tmp_path / 'lock'
    with locked(path, shared=first), pytest.raises(BlockingIOError), locked(path, shared=second, wait=False):
        pass
    with locked(path, shared=second, wait=False):
        assert path.stat().st_mode & 0o777 == 0o600


def test_a_wait_is_announced_only_if_another_holder_is_in_the_way(tmp_path: Path):
    path = tmp_path / 'lock'
    waits = []
    with contextlib.ExitStack() as other:

        def release() -> None:
            waits.append('waiting')
            other.close()

        other.enter_context(locked(path, shared=True))
        with locked(path, shared=True, on_wait=release):
            assert waits == []
        with locked(path, on_wait=release):
            assert waits == ['waiting']
            with pytest.raises(BlockingIOError), locked(path, shared=True, wait=False):
                pass


def test_a_lock_without_an_announcement_waits_for_the_other_holder(tmp_path: Path, monkeypatch):
    flock = fcntl.flock
    path = tmp_path / 'lock'
    with contextlib.ExitStack() as other:

        def release_once_waiting(fd: int, kind: int) -> None:
            if not kind & fcntl.LOCK_NB:
                other.close()
            flock(fd, kind)

        other.enter_context(locked(path, shared=True))
        monkeypatch.setattr(fcntl, 'flock', release_once_waiting)
        with locked(path), pytest.raises(BlockingIOError), locked(path, shared=True, wait=False):
            pass
