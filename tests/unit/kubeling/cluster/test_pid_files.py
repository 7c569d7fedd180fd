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
