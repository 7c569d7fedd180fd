"""Run a command as an ordinary user who has a range of ids: `python subordinate.py DIRECTORY COMMAND...`, as root.

The user lives in a user and a mount namespace, so the machine does not change. It is root outside, and can therefore
read this checkout. `newuidmap` and `newgidmap` are scripts around a set-uid `dd`, in a tmpfs over DIRECTORY, which
comes first on the PATH.
"""

import ctypes
import os
import shutil
import sys
from pathlib import Path

USER = 4242
FIRST = 100_000
COUNT = 65_536
MAP = f'{USER} 0 1\n0 {FIRST - 1} 1\n{FIRST} {FIRST} {COUNT}\n'
TOOL = """#!/bin/sh
pid=$1; shift
printf '%s %s %s\\n' "$@" | {tools}/dd of=/proc/$pid/{kind}_map obs=4096 status=none
"""
NEW_USER_AND_MOUNTS = 0x10020000
BIND = 4096


def prefix(tools: Path) -> tuple[str, ...]:
    tools.mkdir(exist_ok=True)
    return sys.executable, '-I', __file__, str(tools)


def main(tools: Path, command: list[str]) -> None:
    libc = ctypes.CDLL(None)
    (wait, entered) = os.pipe()
    if os.fork() == 0:
        os.read(wait, 1)
        for kind in ('uid', 'gid'):
            Path(f'/proc/{os.getppid()}/{kind}_map').write_text(MAP)
        os._exit(0)
    failed = libc.unshare(NEW_USER_AND_MOUNTS)
    os.write(entered, b'.')
    assert (failed, os.wait()[1]) == (0, 0)
    assert not libc.mount(b'tmpfs', bytes(tools), b'tmpfs', 0, b'mode=700')
    dd = shutil.copy(shutil.which('dd'), tools)
    os.chown(dd, 0, 0)
    os.chmod(dd, 0o4755)
    ranges = tools / 'ranges'
    ranges.write_text(f'{USER}:{FIRST}:{COUNT}\n')
    for kind in ('uid', 'gid'):
        tool = tools / f'new{kind}map'
        tool.write_text(TOOL.format(tools=tools, kind=kind))
        tool.chmod(0o755)
        assert not libc.mount(bytes(ranges), f'/etc/sub{kind}'.encode(), None, BIND, None)
    os.execvpe(command[0], command, os.environ | {'PATH': f'{tools}:{os.environ["PATH"]}'})


if __name__ == '__main__':
    main(Path(sys.argv[1]), sys.argv[2:])
