"""Real mount paths for a program of this machine, in a mount namespace of its own.

A bind mount needs something to be mounted on. Where a mount path does not exist on the host, its deepest existing
ancestor is covered by a tmpfs that shows the same entries and has room for the missing ones; the host itself is never
written to. Directories, files and the devices of every container are bound from the original; what else there is (a
hundred devices in /dev, sockets in /run) leads there by a link, since each mount costs as much as ten links. A pod with
volumes in memory has one more namespace, its shim's, in which they are mounted: its containers inherit them, and they
go with its last process.
Source: mount_namespaces(7).
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Mapping, Sequence
from typing import Any

from knode.runtime.shim import kernel
from knode.runtime.shim.kernel import MS_BIND, MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_PRIVATE, MS_REC, MS_SLAVE

UNDER = '.host'
"""The entry of a covering tmpfs under which the covered directory is mounted."""
DEVICES = frozenset(('null', 'zero', 'full', 'random', 'urandom', 'tty'))
"""Devices that are bind-mounted, for programs that follow no link. Not ptmx, which looks for `pts` beside its mount."""


class MountError(Exception):
    """A mount failed. The message is for the container's StartError."""


def mount_all(mounts: Sequence[Mapping[str, Any]], staging: str, *, read_only_root: bool, own_proc: bool) -> None:
    """Enter a new mount namespace and put every mount in its place. Only for a child that will exec. Raises OSError.

    mounts:    source, sub_path (within the source; made when missing), absolute target, read_only, recursive.
    staging:   a directory that becomes the root where a mount path is right below it; made when it is missing.
    own_proc:  /proc shows the PID namespace of the caller, not the machine's.
    """
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=MS_REC | MS_PRIVATE)
    if own_proc:
        kernel.mount('proc', '/proc', 'proc', MS_NOSUID | MS_NODEV | MS_NOEXEC)
    # All sources are opened before the first mount, which may cover one of them.
    sources = [open_beneath(m['source'], m.get('sub_path') or '') for m in mounts]
    order = sorted(range(len(mounts)), key=lambda n: len(str(mounts[n]['target'])))
    covers: set[int] = set()
    for n in order:
        source, (there, missing) = f'/proc/self/fd/{sources[n]}', _find(str(mounts[n]['target']))
        target = '/'.join((there.rstrip('/'), *missing))
        _make_room(there, missing, stat.S_ISDIR(os.fstat(sources[n]).st_mode), staging, covers)
        kernel.mount(source, target, flags=MS_BIND | MS_REC)
        if mounts[n].get('read_only'):
            kernel.set_read_only(target, value=True, recursive=bool(mounts[n].get('recursive')))
        os.close(sources[n])
    if read_only_root:
        kernel.set_read_only('/', value=True, recursive=True)
        kept = [os.path.realpath(m['target']) for m in mounts if not m.get('read_only')]
        for target in ('/dev', '/proc', *kept):
            kernel.set_read_only(target, value=False, recursive=True)


def _find(target: str) -> tuple[str, list[str]]:
    """Split `target` into its existing part, with links resolved, and the missing names below that.

    Like runc, it raises MountError if a mount would be hidden or break /proc. It uses `access`, which raises nothing
    for a missing path: the first exception in a fork costs 60 µs, and `realpath` 250.
    """
    path = os.path.realpath(target) if '..' in target else target
    names = [name for name in path.split('/') if name not in {'', '.'}]
    there, missing = '', list[str]()
    for n, name in enumerate(names):
        below = f'{there}/{name}'
        if not os.access(below, os.F_OK):
            if os.access(below, os.F_OK, follow_symlinks=False):
                return _find_led(target)
            missing = names[n:]
            break
        there = below
    fd = os.open(there or '/', os.O_PATH | os.O_CLOEXEC)
    there = os.readlink(f'/proc/self/fd/{fd}')
    os.close(fd)
    if there == '/' and not missing:
        raise MountError(f'mount path "{target}" is the root of the container')
    if there == '/proc' or (there.startswith('/proc/') and (missing or not os.path.isfile(there))):
        raise MountError(f'"{target}" cannot be mounted because it is inside /proc')
    return there, missing


def _find_led(target: str) -> tuple[str, list[str]]:
    """`_find` for a dangling link: the mount point has to be created where the link leads."""
    led = os.path.realpath(target)
    if led == target:
        raise MountError(f'mount path "{target}": {os.strerror(errno.ELOOP).lower()}')
    return _find(led)


def open_beneath(root: str, sub: str) -> int:
    """A descriptor (O_PATH) of `root/sub`, which never leads out of `root`, whatever symlinks are or get in the way.

    Missing directories are made with the mode and owner of `root`. Raises MountError.
    """
    top = os.open(root, os.O_PATH | os.O_CLOEXEC)
    if not sub:
        return top
    try:
        parts, here = [p for p in sub.split('/') if p not in {'', '.'}], top
        for n in range(1, len(parts) + 1):
            path = '/'.join(parts[:n])
            try:
                found = kernel.open_path(top, path, kernel.RESOLVE_BENEATH)
                if found < 0:
                    _make_like(top, here, parts[n - 1])
                    found = kernel.open_path(top, path, kernel.RESOLVE_BENEATH)
            except OSError as e:
                raise MountError(f'subPath "{sub}": {(e.strerror or "").lower()}') from e
            finally:
                if here != top:
                    os.close(here)
            here = found
        return here if here != top else os.dup(top)
    finally:
        os.close(top)


def _make_like(root: int, parent: int, name: str) -> None:
    """Create the directory `name` in `parent`, with the mode and owner of `root`."""
    like = os.fstat(root)
    try:
        os.mkdir(name, 0o700, dir_fd=parent)
    except FileExistsError:  # another container of the pod was quicker
        return
    except OSError as e:
        raise MountError(f'subPath "{name}": {(e.strerror or "").lower()}') from e
    if os.geteuid() == 0:
        os.chown(name, like.st_uid, like.st_gid, dir_fd=parent, follow_symlinks=False)
    fd = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)
    os.fchmod(fd, like.st_mode & 0o7777)
    os.close(fd)


def hold_in_memory(volumes: Mapping[str, int]) -> None:
    """Enter a mount namespace in which each of these directories is a tmpfs. For a shim, before its first container.

    volumes:  path → most bytes; 0: as much as the kernel gives.
    Raises:   OSError.
    """
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=MS_REC | MS_SLAVE)
    for path, size_bytes in volumes.items():
        like = os.stat(path)
        size = f',size={size_bytes}' if size_bytes else ''
        options = f'mode={like.st_mode & 0o7777:o},gid={like.st_gid}{size}'
        kernel.mount('tmpfs', path, 'tmpfs', MS_NOSUID | MS_NODEV, options)


def _make_room(there: str, missing: Sequence[str], directory: bool, staging: str, covers: set[int]) -> None:
    """Create `missing` below `there`, in this namespace only. covers: the device numbers of the covers so far."""
    if not missing:
        if stat.S_ISDIR(os.stat(there).st_mode) != directory:
            raise MountError(f'mount path "{there}" is {"a file" if directory else "a directory"} on this host')
        return
    if os.stat(there).st_dev not in covers:
        covers.add(_cover(there, staging))
    here = there.rstrip('/')
    for n, name in enumerate(missing, 1):
        here = f'{here}/{name}'
        if directory or n < len(missing):
            os.mkdir(here)
        else:
            os.mknod(here, 0o644)


def _cover(ancestor: str, staging: str) -> int:
    """Cover a directory with a tmpfs that shows the same entries, and return the cover's device number."""
    covered = os.open(ancestor, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    mode = os.fstat(covered).st_mode & 0o7777
    if ancestor == '/':
        _begin_root(staging, mode)
    else:
        tree = kernel.copy_tree(ancestor)
        kernel.mount('tmpfs', ancestor, 'tmpfs', options=f'mode={mode:o}')
        os.chdir(ancestor)
        os.mkdir(UNDER)
        kernel.attach_tree(tree, UNDER)
        os.close(tree)
    for entry in os.scandir(covered):
        name = entry.name
        under = f'{UNDER}/{name}'
        if entry.is_symlink():
            os.symlink(os.readlink(under), name)
        elif entry.is_dir():
            os.mkdir(name)
            kernel.mount(under, name, flags=MS_BIND | MS_REC)
        elif entry.is_file() or name in DEVICES:
            os.mknod(name, 0o644)
            kernel.mount(under, name, flags=MS_BIND)
        elif not _is_console(name):
            os.symlink(under, name)
    os.close(covered)
    os.chdir('/')
    return os.stat(ancestor).st_dev


def _begin_root(staging: str, mode: int) -> None:
    """Make a cover the new root, because a process does not see a mount over its own root."""
    if not os.access(staging, os.F_OK):
        os.makedirs(staging)
    kernel.mount('tmpfs', staging, 'tmpfs', options=f'mode={mode:o}')
    os.chdir(staging)
    os.mkdir(UNDER)
    kernel.pivot_root('.', UNDER)
    os.chdir('/')


def _is_console(name: str) -> bool:
    """Whether a device is a virtual console. No container needs these two thirds of /dev, whose links cost 0.3 ms."""
    return name.startswith('vcs') or (name.startswith('tty') and name[3:].isdigit())
