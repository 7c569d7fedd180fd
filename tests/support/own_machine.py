"""A mount namespace with device files and a Python interpreter of its own, for tests of what containers may change.

It needs root. The nodes are new ones on a tmpfs, because a bind mount would share the machine's inodes.
"""

import contextlib
import os
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

INTERPRETER = os.path.realpath(sys.executable)
FURNISH = f"""
mount -t tmpfs -o mode=755 own /dev
cd /dev
mkdir net pts shm
for node in null:1:3 zero:1:5 full:1:7 random:1:8 urandom:1:9 tty:5:0 ptmx:5:2 spare:1:3 net/spare:1:3; do
    set -- $(echo $node | tr : ' ')
    mknod -m 666 $1 c $2 $3
done
ln -s /proc/self/fd fd
ln -s /proc/self/fd/0 stdin
mount -t devpts -o newinstance,ptmxmode=666 devpts pts
mount -t tmpfs shm shm
cp -p {INTERPRETER} shm/interpreter
mount --bind shm/interpreter {INTERPRETER}
echo ready
exec cat
"""


class OwnMachine:
    def __init__(self, pid: int) -> None:
        self._pid = pid

    def prefix(self, directory: Path) -> tuple[str, ...]:
        """The words that run a command here, in `directory`, with this machine's /dev/null as its input."""
        script = 'cd "$0" && exec "$@" < /dev/null'
        return 'nsenter', f'--mount=/proc/{self._pid}/ns/mnt', 'sh', '-c', script, str(directory)

    def path(self, path: str) -> Path:
        """The path at which the test reaches a file of this machine."""
        return Path(f'/proc/{self._pid}/root{path}')

    def files(self) -> dict[str, str]:
        """The owner, mode, attributes and time of change of the interpreter and of each device file."""
        root = self.path('/')
        paths = [path for path in (*root.glob('dev/*'), *root.glob('dev/net/*')) if path.is_char_device()]
        paths.append(root / INTERPRETER.lstrip('/'))
        return {f'/{path.relative_to(root)}': _describe(path) for path in paths}


def _describe(path: Path) -> str:
    found = path.stat()
    return f'{found.st_uid}:{found.st_gid} {stat.filemode(found.st_mode)} {os.listxattr(path)} {found.st_ctime_ns}'


@contextlib.contextmanager
def own_machine() -> Iterator[OwnMachine]:
    argv = ['unshare', '--mount', '--propagation', 'private', 'sh', '-ec', FURNISH]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout.readline() == 'ready\n'
        yield OwnMachine(holder.pid)
