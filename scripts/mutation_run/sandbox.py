"""Confines mutated code, which may delete files or signal processes. It is no defence against hostile code.

The sandbox has its own mounts, processes and network. A working folder becomes /tmp, and a copy of the checkout
covers the checkout. All other files are read-only.
"""

import ctypes
import os
import resource
import struct
import subprocess
import sys
from pathlib import Path

WORK = Path('/tmp')
TEST_FILES = WORK / 'pytest'
END_WITH_PARENT = ('setpriv', '--pdeathsig', 'KILL')
UNSHARE = ('unshare', '--mount', '--pid', '--net', '--ipc', '--uts', '--kill-child', '--mount-proc')
MOST_MEMORY = 4 << 30
MOUNT_SETATTR = 442
AT_RECURSIVE = 0x8000


def command(checkout: Path, work: Path, *arguments: str) -> list[str]:
    """The command that runs Python with these arguments in a sandbox. It must start in the original checkout."""
    as_root = () if os.geteuid() == 0 else ('--map-root-user',)
    return [*END_WITH_PARENT, *UNSHARE, *as_root, sys.executable, '-m', __name__, str(checkout), str(work), *arguments]


def _run(*words: str | Path) -> None:
    subprocess.run(words, check=True)


def _bind(source: Path, target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    _run('mount', '--no-mtab', '--rbind', source, target)


def _make_all_read_only() -> None:
    attributes = struct.pack('4Q', 1, 0, 0, 0)
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.syscall(MOUNT_SETATTR, -1, b'/', AT_RECURSIVE, attributes, ctypes.c_size_t(len(attributes))):
        raise OSError(ctypes.get_errno(), 'cannot make the file systems read-only')


def _enter(checkout: Path, work: Path) -> None:
    if os.getpid() != 1:
        sys.exit('The sandbox needs namespaces of its own: run ./scripts/mutation.')
    root = Path.cwd()
    # The copy lacks Python's environment, and the history from which tests take earlier releases.
    for folder in (Path(sys.prefix), root / '.git'):
        if folder.is_dir() and folder.is_relative_to(root):
            _bind(folder, checkout / folder.relative_to(root))
        elif folder.is_dir() and folder.is_relative_to(WORK):
            _bind(folder, work / folder.relative_to(WORK))
    staged = work / 'checkout'  # the next mount hides the copy, if the checkout lies below /tmp
    _bind(checkout, staged)
    _bind(work, WORK)
    _bind(WORK / staged.name, root)
    _make_all_read_only()
    for path in (WORK, root, Path('/proc')):
        _run('mount', '--no-mtab', '-o', 'remount,bind,rw', path)
    for name in ('/run', '/dev/shm', '/var/tmp'):
        _run('mount', '--no-mtab', '-t', 'tmpfs', 'tmpfs', name)
    _run('ip', 'link', 'set', 'lo', 'up')
    os.chdir(root)
    os.environ.update(HOME='/var/tmp', TMPDIR=str(WORK), PYTHONDONTWRITEBYTECODE='')
    resource.setrlimit(resource.RLIMIT_DATA, (MOST_MEMORY, MOST_MEMORY))


if __name__ == '__main__':
    _enter(Path(sys.argv[1]), Path(sys.argv[2]))
    os.execv(sys.executable, [sys.executable, *sys.argv[3:]])
