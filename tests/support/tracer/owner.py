"""Files, a terminal and a process of the user who runs a traced container."""

import ctypes
import os
import signal
import struct
from pathlib import Path

import pytest

from kcore.tracing import system
from knode.node.linux import landlock
from tests.support.tracer.running import Fork

LIBC = ctypes.CDLL(None, use_errno=True)
PR_SET_PTRACER = 0x59616D61


@pytest.fixture
def without_landlock(monkeypatch):
    """Leaves only the tracer's checks, as on an old kernel."""
    monkeypatch.setattr(landlock, 'version', lambda: 0)


@pytest.fixture
def home(tmp_path):
    """A directory of the user that no container is given."""
    (tmp_path / 'home').mkdir()
    (tmp_path / 'home/file').write_text('private')
    (tmp_path / 'home/file').chmod(0o600)
    return tmp_path / 'home'


@pytest.fixture
def volume(tmp_path):
    (tmp_path / 'volume/sub').mkdir(parents=True)
    (tmp_path / 'volume/sub/file').write_text('shared')
    return tmp_path / 'volume'


@pytest.fixture
def terminal():
    """The path of a terminal of the user, into which a line has been typed."""
    master, slave = os.openpty()
    os.write(master, b'typed\n')
    yield os.ttyname(slave)
    os.close(master)
    os.close(slave)


@pytest.fixture
def stranger():
    """A process of the user, which like the tracer has no capability."""
    ready, tell = os.pipe()

    def wait():
        system.call('capset', struct.pack('Ii', 0x20080522, 0), bytes(24))
        LIBC.prctl(PR_SET_PTRACER, ctypes.c_long(-1))  # where there is Yama, it would keep all others out
        os.write(tell, b'.')
        signal.pause()

    process = Fork(wait)
    os.read(ready, 1)
    yield process.pid
    os.kill(process.pid, signal.SIGKILL)
    with pytest.raises(AssertionError, match='ended with -9'):
        process.result()
    os.close(ready)
    os.close(tell)


def read(path):
    return Path(path).read_text()


def libc(name, *arguments):
    if getattr(LIBC, name)(*arguments) < 0:
        raise system.failure(ctypes.get_errno())
