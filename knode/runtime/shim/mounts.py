"""Real mount paths for a program of this machine, in a mount namespace of its own.

A bind mount needs something to be mounted on. Where a mount path does not exist on the host, its deepest existing
ancestor is covered by a tmpfs that shows the same entries and has room for the missing ones; the host is written to
only inside a writable volume. Directories and files are bound from the original, and the usual devices made anew; what
else there is (a hundred devices in /dev, sockets in /run) leads there by a link, since each mount costs as much as ten
links. A pod with volumes in memory has one more namespace, its shim's, in which they are mounted: its containers
inherit them, and they go with its last process.
Source: mount_namespaces(7).
"""

import contextlib
import errno
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from knode.node.linux import host, kernel
from knode.node.linux.dev import DEFAULT_DEVICES
from knode.node.linux.kernel import MS_BIND, MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_PRIVATE, MS_RDONLY, MS_REC, MS_SLAVE
from knode.runtime.shim import cgroup_view, devices
from knode.runtime.shim.contract import OF_CSI
from knode.runtime.tracer.filesystem import stored

UNDER = '.host'
"""The entry of a covering tmpfs under which the covered directory is mounted."""
_ESCAPES = (('\\040', ' '), ('\\011', '\t'), ('\\012', '\n'), ('\\134', '\\'))
"""How the mount table writes the characters that it uses itself."""


class MountError(Exception):
    """A mount failed. The message is for the container's StartError."""


def separate(mounts: Sequence[Mapping[str, Any]], namespaces: int = 0, shift: int = -1) -> Iterator[int]:
    """Enter a private mount namespace and further `namespaces`, and return a detached copy of each mount's source.

    A copy of a shared mount is its peer. So the sources that propagate are copied before the namespace turns private.
    The others are copied when the caller takes them: /proc/mounts lists mounts by age, and the root has to be first.
    shift: the user namespace by whose ids images show their files; -1 for none. Raises OSError, MountError.
    """
    kernel.unshare(kernel.CLONE_NEWNS | namespaces)
    trees = {n: copy_source(m) for n, m in enumerate(mounts) if m.get('propagation')}
    kernel.mount('none', '/', flags=MS_REC | MS_PRIVATE)
    return (trees[n] if n in trees else _detached(m, shift) for n, m in enumerate(mounts))


def _detached(mount: Mapping[str, Any], shift: int) -> int:
    return _stack_image(mount, shift) if mount.get('layers') else copy_source(mount)


def normal_target(path: str) -> str:
    """A mount path as an absolute path without `.`, `..` and repeated slashes."""
    return os.path.normpath('/' + path.lstrip('/'))


def relative_layers(layers: Sequence[str]) -> tuple[str, str]:
    """The layers' store, and the overlay's `lowerdir` relative to it. Mount options take one page and no comma."""
    store = os.path.commonpath([os.path.dirname(layer) for layer in layers])
    return store, ':'.join(layer[len(store) + 1 :] for layer in layers)


def _stack_image(mount: Mapping[str, Any], shift: int) -> int:
    """A detached, read-only overlay of an image's layers. The empty source is the lowest, since it takes two."""
    source = mount['source']
    sub = mount['sub_path']
    store, lower = relative_layers(mount['layers'])
    empty = os.open(source, os.O_PATH | os.O_CLOEXEC)
    if shift >= 0:  # an overlay's own ids cannot be shifted
        kernel.attach_tree(kernel.shift_ids(kernel.copy_tree(store), shift), source)
        store = source
    os.chdir(store)
    options = f'userxattr,index=off,lowerdir={lower}:/proc/self/fd/{empty}'
    kernel.mount('overlay', source, 'overlay', MS_RDONLY | MS_NODEV, options)
    os.chdir('/')
    try:
        found = open_within(source, sub or '.')
    except OSError as e:
        raise MountError(f'subPath "{sub}" of an image: {(e.strerror or "").lower()}') from e
    tree = kernel.copy_tree(f'/proc/self/fd/{found}')
    for fd in (empty, found):
        os.close(fd)
    for _ in range(2 if shift >= 0 else 1):  # the container may mount the volume again
        kernel.detach(source)
    return tree


def copy_source(mount: Mapping[str, Any]) -> int:
    """A detached copy of a mount's source, with its flags. Raises OSError, MountError."""
    source = open_beneath(mount['source'], mount['sub_path'], within=mount.get('within', ''))
    tree = kernel.copy_tree(f'/proc/self/fd/{source}')
    os.close(source)
    if mount.get('propagation') == 'HostToContainer':
        kernel.set_propagation(tree, MS_SLAVE)
    if mount['read_only']:
        kernel.restrict(tree, MS_RDONLY, recursive=mount['recursive'])
    options = {'no_exec': MS_NOEXEC, 'no_suid': MS_NOSUID, 'no_dev': MS_NODEV}
    flags = sum(flag for name, flag in options.items() if mount.get(name))
    if flags:
        kernel.restrict(tree, flags, recursive=False)
    return tree


def mount_points() -> Sequence[str]:
    """The caller's mount points. Each is directly followed by those below it."""
    paths = set()
    for line in host.read_file('/proc/self/mountinfo').split(b'\n')[:-1]:
        path = os.fsdecode(line.split(b' ')[4])
        for escape, character in _ESCAPES:
            path = path.replace(escape, character)
        paths.add(path)
    return sorted(paths, key=lambda path: path.split('/'))


def detach_all(target: str) -> None:
    """Detach every mount that is stacked on a path. Raises OSError."""
    try:
        while True:
            kernel.detach(target)
    except OSError as e:
        if e.errno not in {errno.EINVAL, errno.ENOENT}:  # it is no mount point any more
            raise


def hide_pod_volumes(pods: str) -> None:
    """Take the view of volumes in `pods` out of the caller's private namespace, if a directory is given.

    A container that sees the machine's files would find the Secrets of other pods there. Raises OSError.
    """
    if not pods:
        return
    top = os.path.realpath(pods) + '/'
    for path in mount_points():
        match path.removeprefix(top).split('/'):
            case [uid, 'volumes', plugin, _] if uid and plugin != OF_CSI:
                detach_all(path)


def mount_all(
    mounts: Sequence[Mapping[str, Any]],
    staging: str,
    *,
    read_only_root: bool,
    own_proc: bool,
    groups: Mapping[str, Any] | None = None,
    hidden_pods: str = '',
) -> None:
    """Enter a new mount namespace and put every mount in its place. Only for a child that will exec. Raises OSError.

    mounts:    each a `knode.runtime.driver.Mount` as JSON.
    staging:   a directory that becomes the root where a mount path is right below it; made when it is missing.
    own_proc:  /proc shows the PID namespace of the caller, not the machine's.
    groups:    the view of control groups, for a container with limits.
    hidden_pods:  see `hide_pod_volumes`.
    """
    trees = list(separate(mounts))
    hide_pod_volumes(hidden_pods)
    cgroup_view.separate(groups)
    cgroup_view.show(groups)
    if own_proc:
        kernel.mount('proc', '/proc', 'proc', MS_NOSUID | MS_NODEV | MS_NOEXEC)
    targets = place_all(mounts, trees, staging, set())
    if read_only_root:
        seal_root(mounts, targets, with_submounts=True)


def place_all(
    mounts: Sequence[Mapping[str, Any]], trees: Sequence[int], staging: str, own_systems: set[int]
) -> dict[int, str]:
    """Attach the `trees` of the mounts, and return the real path of each by its index, the outer ones first.

    own_systems:  the device numbers of the container's own file systems. New covers are added to them.
    """
    targets: dict[int, str] = {}
    mounted: set[str] = set()
    for n in sorted(range(len(mounts)), key=lambda n: len(os.path.normpath(mounts[n]['target']))):
        target = mounts[n]['target']
        directory = stat.S_ISDIR(os.fstat(trees[n]).st_mode)
        there, missing = _find(target)
        if missing and not _is_own(there, own_systems) and not _is_left_to_volume(there, mounted):
            own_systems.add(cover(there, staging))
        target = _make_mount_point(there, missing, directory)
        kernel.attach_tree(trees[n], target)
        os.close(trees[n])
        targets[n] = target
        mounted.add(target)
    return targets


def seal_root(mounts: Sequence[Mapping[str, Any]], targets: Mapping[int, str], *, with_submounts: bool) -> None:
    """Make everything read-only but /dev, /proc and the writable volumes.

    with_submounts:  whether the mounts below /dev and /proc become writable too.
    """
    kernel.set_read_only('/', value=True, recursive=True)
    for target in ('/dev', '/proc'):
        kernel.set_read_only(target, value=False, recursive=with_submounts)
    for n, target in targets.items():
        kernel.set_read_only(target, value=mounts[n]['read_only'], recursive=True)


def _is_own(directory: str, own_systems: set[int]) -> bool:
    """Whether a mount point can be made in a directory without a change of the machine."""
    if os.stat(directory).st_dev not in own_systems:
        return False
    try:
        os.utime(directory)
    except OSError:  # an overlay cannot copy a directory whose owner the user namespace lacks
        return False
    return True


def _is_left_to_volume(path: str, volumes: set[str]) -> bool:
    """Whether a mount point in `path` is made in a volume, as runc does it. In a read-only volume that fails.

    A host path is covered instead if only the agent's user may not write to it, because runc is root.
    """
    above = path
    while above and above not in volumes:
        above = above.rpartition('/')[0]
    if not above:
        return False
    return os.access(path, os.W_OK) or bool(os.statvfs(path).f_flag & os.ST_RDONLY)


def _find(target: str) -> tuple[str, list[str]]:
    """Split `target` into its existing part, with links resolved, and the missing names below that.

    Like runc, it raises MountError if a mount would be hidden or break /proc. It uses `access`, which raises nothing
    for a missing path: the first exception in a fork costs 60 µs, and `realpath` 250.
    """
    path = os.path.realpath(target) if '..' in target else target
    names = [name for name in path.split('/') if name not in {'', '.'}]
    there = ''
    missing = list[str]()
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


def open_within(root: str, path: str) -> int:
    """A descriptor (O_PATH) of `path`, resolved as if `root` were `/`. Raises OSError."""
    top = os.open(root, os.O_PATH | os.O_CLOEXEC)
    try:
        found = kernel.open_path(top, path, kernel.RESOLVE_IN_ROOT)
    finally:
        os.close(top)
    if found < 0:
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
    return found


def open_beneath(root: str, sub: str, *, within: str = '') -> int:
    """A descriptor (O_PATH) of `root/sub`, which never leads out of `root`, whatever symlinks are or get in the way.

    Missing directories are made with the mode and owner of `root`. Raises MountError.

    within:  the directory that stands for `/` while `root` is resolved.
    """
    top = open_within(within, root) if within else os.open(root, os.O_PATH | os.O_CLOEXEC)
    if not sub:
        return top
    try:
        parts = [p for p in sub.split('/') if p not in {'', '.'}]
        here = top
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
        with contextlib.suppress(PermissionError):  # an NFS server with root_squash; a kubelet sets only the mode
            os.chown(name, like.st_uid, like.st_gid, dir_fd=parent, follow_symlinks=False)
    fd = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)
    try:
        os.fchmod(fd, like.st_mode & 0o7777)
        if like.st_uid == os.geteuid():  # only such a directory can have another owner for a traced pod
            stored.copy_note(b'/proc/self/fd/%d' % root, b'/proc/self/fd/%d' % fd)
    finally:
        os.close(fd)


def separate_pod(volumes: Mapping[str, int], shared: Sequence[str], *, in_node: bool) -> None:
    """Enter the pod's mount namespace. For a shim, before its first container. Raises OSError.

    volumes:  the directories that become a tmpfs, with their most bytes; 0: as much as the kernel gives.
    shared:   the directories in which mounts pass from one container of the pod to the others.
    in_node:  the caller is in the namespace of a node's root, where only that root is shared, and has to stay so.
    """
    kernel.unshare(kernel.CLONE_NEWNS)
    if not in_node:
        kernel.mount('none', '/', flags=MS_REC | MS_SLAVE)
    for path, size_bytes in volumes.items():
        like = os.stat(path)
        size = f',size={size_bytes}' if size_bytes else ''
        options = f'mode={like.st_mode & 0o7777:o},gid={like.st_gid}{size}'
        kernel.mount('tmpfs', path, 'tmpfs', MS_NOSUID | MS_NODEV, options)
    for path in shared:
        kernel.mount(path, path, flags=MS_BIND | MS_REC)
        kernel.mount('none', path, flags=MS_REC | kernel.MS_SHARED)


def _make_mount_point(there: str, missing: Sequence[str], directory: bool) -> str:
    """Create the mount point `missing` below `there`, and return its path."""
    if not missing and stat.S_ISDIR(os.stat(there).st_mode) != directory:
        raise MountError(f'mount path "{there}" is {"a file" if directory else "a directory"} on this host')
    here = there.rstrip('/')
    for n, name in enumerate(missing, 1):
        here = f'{here}/{name}'
        if directory or n < len(missing):
            os.mkdir(here)
        else:
            os.mknod(here, 0o644)
    return here


def cover(ancestor: str, staging: str) -> int:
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
        with contextlib.suppress(FileNotFoundError):  # entries come and go meanwhile, above all in /tmp
            _show_in_cover(entry)
    os.close(covered)
    os.chdir('/')
    return os.stat(ancestor).st_dev


def _show_in_cover(entry: os.DirEntry[str]) -> None:
    """Make an entry of the covered directory appear in the cover, which is the working directory."""
    name = entry.name
    under = f'{UNDER}/{name}'
    if entry.is_symlink():
        os.symlink(os.readlink(under), name)
    elif entry.is_dir():
        os.mkdir(name)
        kernel.mount(under, name, flags=MS_BIND | MS_REC)
    elif entry.is_file():
        os.mknod(name, 0o644)
        kernel.mount(under, name, flags=MS_BIND)
    elif name in DEFAULT_DEVICES and devices.is_node(os.stat(under)):  # some programs follow no link
        if not devices.make_node(name, os.stat(under)):
            os.mknod(name, 0o644)
            kernel.attach_tree(devices.protect(kernel.copy_tree(under)), name)
    elif not _is_console(name):
        os.symlink(under, name)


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
