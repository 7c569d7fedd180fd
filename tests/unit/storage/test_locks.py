"""Transfers and pauses that meet another one. None of them may block its thread on a lock."""

import fcntl
import io
import os

import pytest

from kcore import filelocks
from kcore.env import Env
from knode.localvolumes import archive, operations, pause
from knode.node.linux import host
from knode.runtime.shim.state import STATE_FILE, entry
from tests.support.storage.directories import data

__all__ = ['data']


@pytest.fixture(autouse=True)
def no_waiting(monkeypatch):
    flock = fcntl.flock

    def at_once(fd, operation):
        assert operation & (fcntl.LOCK_NB | fcntl.LOCK_UN), 'it waits for a lock'
        flock(fd, operation)

    monkeypatch.setattr(fcntl, 'flock', at_once)


def test_a_transfer_neither_holds_up_another_nor_loses_its_copy_to_a_sweep(data, tmp_path, monkeypatch):
    archive.pack(str(data), stream := io.BytesIO())
    (tmp_path / 'stream').write_bytes(stream.getvalue())
    put_in_place = operations.put_in_place

    def receive(name):
        operations.replace(f'{tmp_path}/{name}', 1, f'{tmp_path}/aside', os.open(tmp_path / 'stream', os.O_RDONLY))

    def overtaken(*paths):
        monkeypatch.setattr(operations, 'put_in_place', put_in_place)
        receive('second')
        operations.sweep(str(tmp_path))
        return put_in_place(*paths)

    monkeypatch.setattr(operations, 'put_in_place', overtaken)
    receive('first')
    assert [(tmp_path / name / 'data/dir/file').exists() for name in ('first', 'second')] == [True, True]
    assert os.listdir(tmp_path / operations.SCRATCH) == []


@pytest.fixture
def pod(tmp_path, monkeypatch):
    """The directory of a pod with the volume `v`. This process stands for its shim, and has no containers."""
    monkeypatch.setattr(host, 'all_children', lambda pid: [])
    directory = tmp_path / 'pods/u1'
    (directory / 'volumes').mkdir(parents=True)
    (directory / 'volumes/v').symlink_to(tmp_path / 'v')
    (directory / STATE_FILE).write_bytes(entry({'pid': os.getpid(), 'start_ticks': host.start_ticks(os.getpid())}))
    return directory


@pytest.mark.needs('linux')
def test_a_pause_begins_when_the_one_before_it_has_ended(pod, tmp_path):
    env = Env.real()
    first, second = (pause.PodPause([tmp_path], [f'{tmp_path}/v'], env) for _ in range(2))
    assert [*first.begin()] == []
    waiting = second.begin()
    assert [next(waiting, 'begun') for _ in range(2)] == [None, None]
    first.end()
    assert not pause.is_paused(pod, env)
    assert next(waiting, 'begun') == 'begun'
    assert pause.is_paused(pod, env)
    second.end()
    assert not pause.is_paused(pod, env)


def test_pods_are_resumed_for_a_pauser_only_when_its_lock_is_free(pod, tmp_path):
    env = Env.real()
    (tmp_path / pause.RECORD).write_text('{"u1": [0, 0, []]}')
    with filelocks.locked(pod.parent, os.O_RDONLY):
        assert (pause.resume_abandoned(tmp_path, env), pause.is_paused(pod, env)) == (False, True)
    assert (pause.resume_abandoned(tmp_path, env), pause.is_paused(pod, env)) == (True, False)
    assert not pause.resume_abandoned(tmp_path, env)
