"""Probes the kernel's container features by trying them. Run it only in a child that exits afterwards."""

import errno
import os
import signal
from collections.abc import Callable

from knode.node.linux import inheritance, kernel
from knode.node.linux.userns import UserIdMode
from knode.runtime.shim import own_ids
from knode.runtime.shim.users import Users


def look() -> dict[str, str]:
    """Try each feature, and return why it failed or an empty string. The others depend on `mounts`."""
    mounts = _failure(_mounts)
    attempts = {'users': _own_users, 'pids': _own_proc, 'images': _own_root}
    return {'mounts': mounts} | {name: mounts or _failure(attempt) for name, attempt in attempts.items()}


def overlay_failure(store: str) -> str:
    """Why the file system of this directory cannot hold images; empty if it can. It needs a private mount namespace."""
    return _failure(lambda: _overlay(store))


def _failure(attempt: Callable[[], None]) -> str:
    try:
        attempt()
    except OSError as e:
        return 'the kernel lacks system calls of Linux 5.12' if e.errno == errno.ENOSYS else e.strerror or str(e)
    return ''


def _mounts() -> None:
    """Try a mount namespace, and the calls with which a read-only volume is mounted."""
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
    tree = kernel.restrict(kernel.copy_tree('/dev'), kernel.MS_RDONLY, recursive=True)
    kernel.open_path(tree, 'null', 0)


def _overlay(store: str) -> None:
    """Try an overlay in the store, and replace a directory of its lower layer, which takes an extended attribute."""
    draft = f'{store}/.trial-{os.getpid()}'
    try:
        os.makedirs(store, 0o700, exist_ok=True)
        os.makedirs(draft, exist_ok=True)
        inheritance.pass_nothing_on(draft)
        for name in ('lower/replaced', 'upper', 'work', 'root'):
            os.makedirs(f'{draft}/{name}', exist_ok=True)
        os.chdir(draft)
        os.setxattr('.', 'user.kubeling', b'')
        kernel.mount('overlay', 'root', 'overlay', 0, 'userxattr,volatile,lowerdir=lower,upperdir=upper,workdir=work')
        try:
            os.rmdir('root/replaced')
            os.mkdir('root/replaced')
        finally:
            kernel.detach('root')
    except OSError as e:
        is_full = e.errno in {errno.ENOSPC, errno.EDQUOT}
        if not is_full or os.path.isdir(f'{store}/layers-{UserIdMode.TRACED}'):  # a full disk changes no node's sandbox
            raise
    finally:
        for directory, _, files in os.walk(draft, topdown=False):
            for name in files:
                os.unlink(f'{directory}/{name}')
            os.rmdir(directory)


def _own_users() -> None:
    """Try a pod's user namespace, and under root a volume in memory with shifted ids."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # the zygote ignores it, and could then wait for no child
    ids = own_ids.make(Users(), reserve=False)
    if ids.first:
        try:
            kernel.shift_ids(kernel.new_tree('tmpfs', 0), ids.namespace)
        except OSError as e:
            raise OSError(0, f'idmapped mounts of tmpfs, which need Linux 6.3: {e.strerror}') from e


def _own_proc() -> None:
    """Try to mount a new /proc. The kernel refuses that where /proc is partly masked, as inside a container."""
    if os.getpid() != 1:
        raise OSError('no PID namespace')
    kernel.mount('proc', '/proc', 'proc', kernel.MS_NOSUID | kernel.MS_NODEV | kernel.MS_NOEXEC)


def _own_root() -> None:
    """Try what `rootfs.enter` needs besides overlayfs, which is tried where the images are stored."""
    kernel.unshare(kernel.CLONE_NEWCGROUP)
    kernel.attach_tree(kernel.new_tree('tmpfs', 0), '/dev')
    os.chdir('/dev')
    os.mkdir('pts')
    kernel.mount('devpts', 'pts', 'devpts', options='newinstance')
    kernel.pivot_root('.', '.')
