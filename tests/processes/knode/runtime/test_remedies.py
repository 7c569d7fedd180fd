"""The printed remedies, run in a shell against an imitated system."""

import os
import shlex
import shutil
import subprocess
from unittest.mock import Mock

import pytest

from knode.runtime import remedies
from tests.support.containers.sysctls import FROM_IMAGE, UBUNTU, Settings


@pytest.fixture
def system_python(tmp_path, monkeypatch):
    """The interpreter of an imitated system, whose administrative tools print their arguments."""
    tools = tmp_path / 'usr'
    tools.mkdir()
    for name in ('python3.12', 'sysctl', 'apparmor_parser'):
        (tools / name).write_text('#!/bin/sh\necho "$2"\n')
        (tools / name).chmod(0o755)
    # As that of uutils, it refuses a target that leads to its source.
    (tools / 'install').write_text(f'#!/bin/sh\n[ ! "$5" -ef "$6" ] && exec {shutil.which("install")} "$@"\n')
    (tools / 'install').chmod(0o755)
    monkeypatch.setenv('PATH', f'{tools}:{os.defpath}')
    monkeypatch.setattr(remedies, 'SYSTEM_DIRECTORIES', (str(tools),))
    monkeypatch.setattr(remedies, 'PROFILE_FILE', f'{tmp_path}/profile')
    monkeypatch.setattr(remedies, 'SYSCTL_FILE', f'{tmp_path}/sysctls')
    return tools / 'python3.12'


def test_the_remedy_for_ubuntu_is_one_command_that_frees_only_a_private_copy(system_python, tmp_path, monkeypatch):
    copy = tmp_path / "ann's $venv" / 'python3'
    copy.parent.mkdir()
    copy.symlink_to(system_python)
    copy.with_name('python').symlink_to('python3')
    monkeypatch.setattr(remedies, 'sys', Mock(executable=str(copy.with_name('python'))))
    remedy = remedies.namespaces(Settings(**UBUNTU, **FROM_IMAGE, kernel__unprivileged_userns_clone='0'))
    assert shlex.split(remedy)[:-1] == ['sh', '-c']
    assert subprocess.check_output(['sh', '-c', remedy], text=True) == f'{tmp_path}/profile\n'
    assert f'profile kubeling "{copy}" flags' in (tmp_path / 'profile').read_text()
    assert (copy.lstat().st_mode, system_python.stat().st_mode) == (0o100700, 0o100755)
    assert (tmp_path / 'sysctls').read_text() == 'kernel.unprivileged_userns_clone=1\n'
    assert 'install' not in remedies.namespaces(Settings(**UBUNTU))


def test_no_profile_is_offered_for_the_interpreter_of_the_whole_system(system_python, monkeypatch):
    monkeypatch.setattr(remedies, 'sys', Mock(executable=str(system_python), prefix='/usr', base_prefix='/usr'))
    assert 'virtual environment' in remedies.namespaces(Settings(**UBUNTU))
