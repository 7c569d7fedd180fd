"""The lock of a cache mount, which one build has at a time."""

import fcntl
import os
from contextlib import ExitStack

import pytest

from kcore import filelocks
from kubeling.build import cache_mounts

NOTICE = 'waiting for another build that uses the same cache mount\n'


@pytest.mark.parametrize(('is_taken', 'said'), [(False, []), (True, [NOTICE])])
def test_a_build_says_so_before_it_waits_for_a_cache_mount(tmp_path, monkeypatch, capfd, is_taken, said):
    before_waits = []

    def flock(fd, kind, real=fcntl.flock):
        if not kind & fcntl.LOCK_NB:  # the other build ends during the wait
            before_waits.append(capfd.readouterr().out)
            other_build.close()
        real(fd, kind)

    def opened(*arguments, real=os.open):
        fd = real(*arguments)
        this_build.callback(os.close, fd)
        return fd

    with ExitStack() as other_build, ExitStack() as this_build:
        if is_taken:
            other_build.enter_context(filelocks.locked(tmp_path, os.O_RDONLY))
        with monkeypatch.context() as patch:
            patch.setattr(fcntl, 'flock', flock)
            patch.setattr(os, 'open', opened)
            cache_mounts.lock(tmp_path)
        with pytest.raises(BlockingIOError), filelocks.locked(tmp_path, os.O_RDONLY, shared=True, wait=False):
            pass
    assert before_waits == said
    assert not capfd.readouterr().out
