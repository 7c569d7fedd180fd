"""Mounts a file system for one pod with the machine's programs, such as `mount` and its helpers.

Each function is for a child process of root. It mounts in a mount namespace of its own, and then moves a copy of the
mount into the pod's namespace. So the machine never sees a mount, and the kernel unmounts it with the last pod.
"""

import os
import shutil
import signal
import subprocess
from collections.abc import Collection, Sequence

from knode.node.errors import VolumeError
from knode.node.linux import kernel

OUTPUT_CHARS_MAX = 1 << 10


def mount_privately(
    source: str, directory: str, fs_type: str, options: Sequence[str], *, timeout_s: float | None = None
) -> None:
    """Enter a new mount namespace, and mount a file system on `directory` there. Raises VolumeError, OSError."""
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
    run('mount', '-n', *('-t', fs_type), *('-o', ','.join(options)), source, directory, timeout_s=timeout_s)


def move_to_pod(directory: str, namespace: int) -> None:
    """Move the mount on `directory` to the same path in a pod's mount namespace. Raises OSError."""
    tree = kernel.copy_tree(directory)
    kernel.detach(directory)  # a daemon that a mount helper has started would keep this mount for ever
    kernel.join(namespace, kernel.CLONE_NEWNS)
    kernel.attach_tree(tree, directory)


def find(program: str) -> str | None:
    """The path of a program. The agent's PATH may lack the administrator's directories."""
    return shutil.which(program, path=f'{os.environ.get("PATH", os.defpath)}:/usr/sbin:/sbin')


def run(
    program: str, *arguments: str, accepted: Collection[int] = (0,), timeout_s: float | None = None
) -> subprocess.CompletedProcess[bytes]:
    """Run a program of the machine. Raises VolumeError unless it ends in time, with an `accepted` exit code."""
    path = find(program)
    if path is None:
        raise VolumeError(f"the program {program} is not installed on the node's machine")
    command = [path, *arguments]
    with subprocess.Popen(  # noqa: S603
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, process_group=0
    ) as child:
        try:
            output, _ = child.communicate(timeout=timeout_s)
        except subprocess.TimeoutExpired:
            os.killpg(child.pid, signal.SIGKILL)  # the process that hangs is a helper, such as mount.nfs
            raise VolumeError(f'{program} timed out after {timeout_s:g} s') from None
    done = subprocess.CompletedProcess(command, child.returncode, output)
    if done.returncode not in accepted:
        raise VolumeError(f'{program} failed with exit code {done.returncode}: {output_of(done)}')
    return done


def output_of(done: subprocess.CompletedProcess[bytes]) -> str:
    """The end of a program's output, in one line."""
    return ' '.join(done.stdout.decode(errors='replace').split())[-OUTPUT_CHARS_MAX:]
