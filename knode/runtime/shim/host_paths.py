"""What the host paths of a container that is not privileged show of a private node's /dev, /proc and /sys.

The node's root directory has the machine's, for CSI drivers, device plugins and privileged containers. They also lead
to the terminals, the processes and the control groups of the user who runs the node. So they are replaced in the
container's own mount namespace before any of its paths is resolved, whichever links and subPaths those have:

/proc  has the container's processes, and is read-only.
/sys   is read-only.
/dev   is like the container's, with the node's /dev/shm. A device that a volume names is still found.

The root directory has one mount of each. A pod can move it by renaming its mount point, and no container starts then.
Source: mount_namespaces(7), "Restrictions on mount namespaces"; proc(5).
"""

import contextlib
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from knode.node.linux import kernel
from knode.node.linux.dev import DEFAULT_DEVICES
from knode.node.linux.kernel import MS_RDONLY
from knode.runtime.shim import devices, mounts, rootfs
from knode.runtime.shim.contract import OF_KERNEL
from knode.runtime.shim.mounts import MountError
from knode.runtime.shim.rootfs import Tree
from knode.runtime.shim.sandbox import Spec

MASKED = ('kcore', 'keys', 'sched_debug', 'timer_list')
"""The files of /proc that tell of keys and processes outside its PID namespace."""
NAMED = '/dev/.volume-'
"""The prefix of the paths at which the new /dev has the machine's devices that volumes name."""

Volume = Mapping[str, Any]
"""A `knode.runtime.driver.Mount` as JSON."""


def confine(spec: Spec) -> Spec:
    """Enter a mount namespace with these replacements, if the container needs them. Raises OSError, MountError.

    Returns the spec with its mounts as they are to be resolved there.
    """
    in_node = next((m for m in spec['mounts'] if m.get('within') and {*OF_KERNEL} - {*m['replaced']}), None)
    if in_node is None or spec['privileged']:
        return spec
    root = in_node['within']
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_SLAVE)
    found = {path: _find(root, path) for path in OF_KERNEL if path not in in_node['replaced']}
    volumes = spec['mounts']
    if '/sys' in found:
        kernel.set_propagation(found['/sys'], kernel.MS_PRIVATE)  # later mounts would arrive writable
        kernel.restrict(found['/sys'], MS_RDONLY, recursive=True)
    if '/proc' in found:
        _replace_proc(root, found['/proc'], is_own=spec['own_proc'])
        volumes = [m for m in volumes if not _is_own_proc(m)]
    if '/dev' in found:
        volumes = _replace_dev(root, found['/dev'], volumes)
    return {**spec, 'mounts': volumes}


def _find(root: str, path: str) -> int:
    """A descriptor of the node's mount of this directory of the machine. Raises MountError."""
    with contextlib.suppress(FileNotFoundError):
        fd = os.open(root + path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
        under = f'{_pinned(fd)}/{mounts.UNDER}'  # a --mount may have needed room in it
        if os.path.samestat(os.lstat(under) if os.path.lexists(under) else os.fstat(fd), os.stat(path)):
            return fd
    raise MountError(f"the node's {path} has been moved or covered")


def _pinned(fd: int) -> str:
    """A path to an open file, which no pod can redirect."""
    return f'/proc/self/fd/{fd}'


def _is_own_proc(volume: Volume) -> bool:
    """Whether a volume asks for the node's /proc in the place of the container's, which is the same."""
    paths = {volume['source'], mounts.normal_target(volume['target'])}
    return bool(volume.get('within')) and paths == {'/proc'} and not volume['sub_path']


def _replace_proc(root: str, old: int, *, is_own: bool) -> None:
    kernel.detach(_pinned(old))
    proc = kernel.new_tree('proc', rootfs.INERT) if is_own else kernel.copy_tree('/proc')
    kernel.attach_tree(proc, f'{root}/proc')
    rootfs.mask([f'{_pinned(proc)}/{name}' for name in MASKED])
    kernel.restrict(proc, MS_RDONLY, recursive=True)


def _replace_dev(root: str, old: int, volumes: Sequence[Volume]) -> list[Volume]:
    """Returns the volumes, of which those of the machine's devices have another source."""
    named = dict(_named_devices(old, volumes))
    trees = [Tree(devices.protect(kernel.copy_tree(f'/dev/{name}')), f'/dev/{name}') for name in DEFAULT_DEVICES]
    trees += [Tree(tree, f'{NAMED}{n}') for n, tree in named.items()]
    shm = f'{_pinned(old)}/shm'
    link = os.readlink(shm) if os.path.islink(shm) else ''  # some machines have it in /run
    if os.path.isdir(shm) and not link:
        trees.append(Tree(kernel.copy_tree(shm), '/dev/shm'))  # noqa: S108 — the node's own
    kernel.detach(_pinned(old))
    dev = kernel.new_tree('tmpfs', kernel.MS_NOSUID | kernel.MS_NODEV, rootfs.DEV_OPTIONS)
    kernel.attach_tree(dev, f'{root}/dev')
    rootfs.fill_dev(_pinned(dev), trees)
    if link:
        os.symlink(link, 'shm', dir_fd=dev)
    return [{**m, 'source': f'{NAMED}{n}', 'sub_path': ''} if n in named else m for n, m in enumerate(volumes)]


def _named_devices(dev: int, volumes: Sequence[Volume]) -> Iterator[tuple[int, int]]:
    """The index of each volume that is a device or a directory of devices, and a mount by which it cannot be changed.

    Whether the container may open them is decided later, as for any volume.
    """
    below = os.readlink(_pinned(dev)) + '/'
    for n, volume in enumerate(volumes):
        fd = _open_existing(volume) if volume.get('within') else -1
        if fd >= 0 and os.readlink(_pinned(fd)).startswith(below):
            found = os.fstat(fd)
            if devices.is_node(found):
                yield n, devices.protect(kernel.copy_tree(_pinned(fd)))
            elif stat.S_ISDIR(found.st_mode) and found.st_dev == os.stat('/dev').st_dev:
                tree = kernel.restrict(kernel.copy_tree(_pinned(fd)), MS_RDONLY, recursive=True)
                kernel.set_propagation(tree, kernel.MS_PRIVATE)
                yield n, tree


def _open_existing(volume: Volume) -> int:
    """A descriptor of a volume's source; -1 if there is none. Its mount later creates it, or reports why not."""
    with contextlib.suppress(OSError):
        top = mounts.open_within(volume['within'], volume['source'])
        return kernel.open_path(top, volume['sub_path'], kernel.RESOLVE_BENEATH) if volume['sub_path'] else top
    return -1
