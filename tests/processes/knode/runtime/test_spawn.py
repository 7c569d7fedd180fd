"""What the shim says of a child that never reports. The real race with a container's exit is too rare to wait for."""

import errno
import os

import pytest

from knode.runtime.shim.child import spawn
from knode.runtime.shim.sandbox import StartError


def vanishing():
    return os.posix_spawnp('true', ['true'], os.environ)


def refused():
    raise OSError(errno.ENOMEM, os.strerror(errno.ENOMEM))


@pytest.mark.parametrize('fork', [vanishing, refused])
@pytest.mark.parametrize(('beside', 'why'), [(-1, 'memory'), (7, 'the container is ending')], ids=['init', 'exec'])
def test_memory_is_blamed_only_for_the_first_process_of_a_container(monkeypatch, fork, beside, why):
    monkeypatch.setattr(os, 'fork', fork)
    with pytest.raises(StartError, match=why):
        spawn({}, (), None, tty=False, beside=beside)
