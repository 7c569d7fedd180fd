"""User namespaces: what is found available, and what a process is after it has entered one."""

import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode

ORDINARY = """
import os
from knode.node.linux import userns
userns.subordinate_ranges = lambda path: []
if os.geteuid() == 0:
    os.setgroups([])
    os.setresgid(4242, 4242, 4242)
    os.setresuid(4242, 4242, 4242)
    userns._libc.prctl(4, 1, 0, 0, 0)  # PR_SET_DUMPABLE, as after an exec: else /proc/self is root's
"""
"""Start of a program that runs as a user without subordinate ids, whoever runs the tests."""


def run(program: str) -> str:
    done = subprocess.run([sys.executable, '-c', program], capture_output=True, text=True, check=False, timeout=30)
    assert not done.stderr
    return done.stdout.strip()


def test_the_probe_ends_quietly_if_its_caller_is_gone() -> None:
    answer, theirs = os.pipe()
    os.close(answer)
    with open(theirs, 'wb') as output:
        argv = [sys.executable, '-I', '-S', userns.__file__]
        done = subprocess.run(argv, stdout=output, stderr=subprocess.PIPE, text=True, check=False)
    assert done.stderr == ''


@pytest.mark.needs('root')
def test_root_keeps_the_ids_of_the_machine() -> None:
    assert userns.best_user_id_mode() is UserIdMode.ROOT


@pytest.mark.needs('userns')
def test_an_ordinary_user_without_a_range_gets_one_id() -> None:
    assert run(ORDINARY + 'userns.main()') == 'single'


@pytest.mark.needs('userns')
def test_a_single_user_id_is_root_inside_the_namespace() -> None:
    assert run(ORDINARY + 'userns.enter(userns.UserIdMode.SINGLE); print(os.getuid(), os.getgid())') == '0 0'


@pytest.mark.needs('userns')
def test_a_kernel_that_allows_no_user_namespace_causes_no_error() -> None:
    """The test runs in a namespace that allows no further ones, as a user who is not root."""
    program = (
        ORDINARY
        + """
uid = os.getuid()
userns._check(userns._libc.unshare(userns.CLONE_NEWUSER), 'unshare')
userns._write('/proc/self/uid_map', f'4243 {uid} 1')
userns._write('/proc/sys/user/max_user_namespaces', '0')
userns.main()
"""
    )
    assert run(program) == 'none'


def test_ranges_are_found_by_name_and_by_number(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = os.getuid()
    name = 'ann'
    monkeypatch.setattr('pwd.getpwuid', {own: SimpleNamespace(pw_name=name)}.get)
    file = tmp_path / 'subuid'
    file.write_text(f'{name}:100000:65536\nsomebody:1:2\n{own}:300000:10\nbroken\n{name}:x:1\n')
    assert userns.subordinate_ranges(str(file)) == [(100000, 65536), (300000, 10)]
    assert userns._lines([(100000, 65536), (300000, 10)]) == ['1', '100000', '65536', '65537', '300000', '10']
    assert userns.subordinate_ranges(str(tmp_path / 'missing')) == []


@pytest.mark.needs('userns')
def test_an_error_of_newuidmap_is_reported(tmp_path: Path) -> None:
    tool = tmp_path / 'newuidmap'
    tool.write_text('#!/bin/sh\necho "newuidmap: no range" >&2\nexit 1\n')
    tool.chmod(0o755)
    tmp_path.chmod(0o755)
    program = f"""
import os
from knode.node.linux import userns
os.environ['PATH'] = {str(tmp_path)!r}
try:
    userns.enter(userns.UserIdMode.RANGE)
except OSError as e:
    print(e)
"""
    assert run(program) == 'newuidmap: no range'
