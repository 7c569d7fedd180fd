"""Keeps containers from changing the machine's Python interpreter.

A container's process is a fork of ours until its exec. If its command is /proc/self/exe, or a link or a script that
leads there, it runs the machine's file, and can then reach that file by the same path (CVE-2019-5736 of runc).
"""

import errno
import os
from collections.abc import Mapping

from knode.node.linux import kernel
from knode.runtime.shim.users import from_fork

OWN = '/proc/self/exe'
SCRIPTS_MAX = 6
"""The longest chain of scripts and their interpreters that the kernel follows."""
FIRST_LINE_BYTES = 256
IS_READ_ONLY = os.path.exists(OWN) and bool(os.statvfs(OWN).f_flag & os.ST_RDONLY)
"""Whether this process runs from a read-only mount."""


def run_read_only(argv: list[str], env: Mapping[str, str]) -> None:
    """Replace the process by the same interpreter on a read-only mount that no namespace has. Raises OSError.

    The mount is a copy of the whole tree, because the loader finds some interpreters' libraries by their path.
    """
    tree = from_fork(_read_only_tree)
    os.set_inheritable(tree, True)
    try:
        os.execve(f'/proc/self/fd/{tree}{os.readlink(OWN)}', argv, env)  # noqa: S606 — this program itself
    finally:
        os.close(tree)


def _read_only_tree(_report: int) -> int:
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
    return kernel.restrict(kernel.copy_tree('/'), kernel.MS_RDONLY, recursive=True)


def leads_out(command: str) -> bool:
    """Whether the path of a command, or of a script's interpreter, passes a link of /proc such as `exe`.

    It protects a caller that cannot start anew, as long as nothing else runs in the container.
    """
    for _ in range(SCRIPTS_MAX):
        try:
            fd = kernel.open_path(kernel.AT_FDCWD, command, kernel.RESOLVE_NO_MAGICLINKS, os.O_RDONLY | os.O_NONBLOCK)
        except OSError as e:
            return e.errno == errno.ELOOP and os.path.exists(command)
        if fd < 0 or not os.path.isfile(command):
            return False
        line = os.read(fd, FIRST_LINE_BYTES).partition(b'\n')[0].partition(b'\0')[0]
        if not line.startswith(b'#!'):
            return False
        command = os.fsdecode(line[2:].replace(b'\t', b' ').lstrip(b' ').partition(b' ')[0])
    return False
