"""The shared memory, semaphores and queues of a traced pod go with it, however its tracer ends."""

import contextlib
import ctypes
import os
import shutil
import signal

import pytest

from kcore.tracing import system
from knode.node.linux import host
from knode.runtime import remains
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Settings
from tests.support.tracer.running import start

pytestmark = pytest.mark.needs('busybox', 'boot-id')

NEW = 0o1600
IPC_STAT = 2
KINDS = ['shmctl', 'semctl', 'msgctl']


class Pod:
    """A pod that has made one object of each kind."""

    def __init__(self, directory, layer):
        def make():
            return system.call('shmget', 0, 4096, NEW), system.call('semget', 7, 1, NEW), system.call('msgget', 7, NEW)

        self.directory = directory
        self.tracer = Tracer(directory / 'tracer')
        self._ids = start(self.tracer, 'main', Settings([layer], directory / 'upper'), make).result()
        self._is_closed = False

    def existing(self):
        found = []
        status = ctypes.create_string_buffer(256)
        for kind, number in zip(KINDS, self._ids, strict=True):
            which = (number, 0) if kind == 'semctl' else (number,)
            with contextlib.suppress(OSError):
                system.call(kind, *which, IPC_STAT, status)
                found.append(kind)
        return found

    def kill_tracer(self):
        os.kill(self.tracer.pid, signal.SIGKILL)
        os.waitid(os.P_PID, self.tracer.pid, os.WEXITED | os.WNOWAIT)

    def close(self):
        if not self._is_closed:
            self._is_closed = True
            with contextlib.suppress(BrokenPipeError):  # the tracer has been killed
                self.tracer.close()


@pytest.fixture
def pod(tmp_path, layer):
    with contextlib.closing(Pod(tmp_path / 'pod', layer)) as made:
        assert made.existing() == KINDS
        yield made


def test_the_tracer_removes_them_at_its_end(pod):
    pod.close()
    assert pod.existing() == []


def test_the_parent_of_a_killed_tracer_removes_them(pod):
    pod.kill_tracer()
    pod.close()
    assert pod.existing() == []


def test_the_agent_removes_them_after_a_killed_shim_even_if_the_record_is_torn(pod):
    pod.kill_tracer()
    with (pod.directory / 'tracer/ipc.jsonl').open('ab') as record:
        record.write(b'\n7\n["\xff')
    remains.end_all([], [pod.directory])
    assert pod.existing() == []


def test_a_copy_of_the_record_removes_nothing_and_neither_does_one_of_an_earlier_boot(pod, tmp_path, monkeypatch):
    (tmp_path / 'tracer').mkdir()
    shutil.copy(pod.directory / 'tracer/ipc.jsonl', tmp_path / 'tracer')
    remains.end_all([], [tmp_path])
    read_file = host.read_file
    monkeypatch.setattr(host, 'read_file', lambda path: b'later' if path.endswith('boot_id') else read_file(path))
    remains.end_all([], [pod.directory])
    assert pod.existing() == KINDS
