"""A pid file names its process after a move or a correction of the clock, and a copy of it names none."""

import json
import os
import shutil
from types import SimpleNamespace

import psutil
import pytest

from kcore.env import Env
from kubeling.cluster.directory import processes, supervisors
from kubeling.cluster.settings.layout import Layout

ENV = Env.real()


def test_a_process_follows_its_directory_and_no_copy_of_it(tmp_path):
    original, copy, moved = (Layout(tmp_path / name) for name in ('original', 'copy', 'moved'))
    file = original.pid_file('supervisor')
    file.parent.mkdir(parents=True)
    with supervisors.post(original, 'supervisor', ENV):
        shutil.copytree(original.data, copy.data)
        assert processes.running_process(original, 'supervisor', ENV) == psutil.Process()
        assert processes.running_process(copy, 'supervisor', ENV) is None
        original.data.rename(moved.data)
        assert processes.running_process(moved, 'supervisor', ENV) == psutil.Process()
        assert processes.running_process(copy, 'supervisor', ENV) is None


def test_a_process_is_recognised_on_macos_after_the_clock_was_set(monkeypatch):
    identity = processes.pid_file_content(os.getpid())
    of_another = json.loads(processes.pid_file_content(os.getppid())) | {'pid': os.getpid()}
    created = psutil.Process().create_time()
    monkeypatch.setattr(processes, 'sys', SimpleNamespace(platform='darwin'))
    # On macOS, psutil before 7.1 returns the kernel's start time, which does not follow the clock.
    if psutil.version_info >= (7, 1):
        monkeypatch.setattr(psutil.Process, 'create_time', lambda self: created + 2)
    assert processes.identified(identity) == psutil.Process()
    assert processes.identified(json.dumps(of_another).encode()) is None


@pytest.mark.parametrize('name', ['supervisor', 'server-2'])
def test_a_supervisor_on_macos_is_ending_once_it_has_announced_its_own_stop(tmp_path, monkeypatch, name):
    monkeypatch.setattr(supervisors, 'sys', SimpleNamespace(platform='darwin'))
    monkeypatch.setenv('XDG_DATA_HOME', str(tmp_path / 'share'))
    layout = Layout(tmp_path / 'data')
    note = layout.data / 'run' / f'stopping-{name}'
    note.parent.mkdir(parents=True)
    with supervisors.post(layout, name, ENV):
        assert supervisors.ending(layout, ENV) == []
        note.write_bytes(processes.pid_file_content(os.getppid(), note))  # as of an earlier supervisor
        assert supervisors.ending(layout, ENV) == []
        supervisors.announce_stop(layout, ENV)
        assert supervisors.ending(layout, ENV) == [psutil.Process()]
    assert supervisors.ending(layout, ENV) == []


@pytest.mark.parametrize('text', [b'', b'{"pid": 1', b'[]', b'{}'])
def test_a_damaged_pid_file_names_no_process(tmp_path, text):
    (tmp_path / 'a.pid').write_bytes(text)
    assert processes.process_of_pid_file(tmp_path / 'a.pid', ENV) is None


def test_the_start_time_tells_a_process_on_linux_and_the_hash_on_macos(monkeypatch):
    own = json.loads(processes.pid_file_content(os.getpid()))
    without_ticks = json.dumps(own | {'ticks': 0}).encode()
    monkeypatch.setattr(processes, 'start_ticks', lambda pid: 0)  # as for a zombie, or without /proc
    assert processes.identified(without_ticks) is None
    monkeypatch.setattr(processes, 'sys', SimpleNamespace(platform='darwin'))
    assert processes.identified(without_ticks) == psutil.Process()
    monkeypatch.setattr(psutil.Process, 'status', lambda self: psutil.STATUS_ZOMBIE)
    assert processes.identified(without_ticks) is None
