"""What a container sees at /sys/fs/cgroup.

Runtimes find their control group through /proc/self/mountinfo, so plain files alone do not convince them. The
kernel's hierarchies are therefore always mounted, with the container's group as their root. Where no controller
enforces a limit, the files of `knode.runtime.limit_files` then cover the kernel's.

Version 2 is harder. .NET and Java 25 also check the type of /sys/fs/cgroup with statfs(2), so that directory must stay
the kernel's, in which only existing files can be covered. If a file is missing, the complete set lies at `ASIDE`.
Source: OpenJDK's cgroupSubsystem_linux.cpp, .NET's gc/unix/cgroup.cpp, Go's internal/runtime/cgroup, libuv's linux.c.
"""

import errno
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from knode.node.linux import kernel
from knode.node.linux.kernel import MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY
from knode.runtime.shim.contract import CONTROLLER_LIST

ROOT = '/sys/fs/cgroup'
ASIDE = '/sys/fs/cgroup-limits'
"""A second place for limit files. Java prefers the first mount whose path begins like `ROOT`, and .NET the last."""
CHECK_THE_TYPE = ('JAVA_', 'DOTNET_')
"""The prefixes of the variables that images of Java and .NET set."""
FLAGS = MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_RDONLY

View = Mapping[str, Any] | None
"""The hierarchies and limit files to show to a container, as `knode.runtime.limit_files.view` returns them."""
Trees = Iterator[tuple[int, str]]
"""Detached mounts with their places, in the order in which they must be attached."""


def trees(view: View, variables: Iterable[str] = ()) -> Trees:
    """The mounts below /sys/fs. The caller has its own mount and cgroup namespaces. Raises OSError."""
    if not view:
        return
    if view['hierarchies']:
        yield from _version_1(view['hierarchies'], view['files'], view['enforced'])
    elif view['files']:
        yield from _version_2(view['files'], view['enforced'], variables)
    else:
        yield from _hierarchy(ROOT)


def controller_list(view: View) -> Trees:
    """The mount over /proc/cgroups, if the agent has written that file. Raises OSError."""
    files = (view or {}).get('files')
    path = f'{files}/{CONTROLLER_LIST}'
    if files and os.access(path, os.F_OK):
        yield _bound(path), '/proc/cgroups'


def separate(view: View) -> None:
    """Prepare a host process for `show`. The caller has a private mount namespace. Raises OSError."""
    if not view:
        return
    # In a cgroup namespace, the machine's mounts of version 1 have a root such as `/../..`, at which Java's management
    # API crashes. So the namespace is entered only if they can be removed, or if the container's own groups need it.
    if not view['hierarchies'] or _unmount_machines_groups() or view['enforced']:
        kernel.unshare(kernel.CLONE_NEWCGROUP)


def show(view: View) -> None:
    """Give a host process its view, on top of the machine's mounts. Raises OSError."""
    try:
        mounts = list(trees(view))
    except OSError as e:
        if e.errno == errno.ENOSYS:  # such programs also run before Linux 5.12
            return
        raise
    for tree, target in mounts:
        kernel.attach_tree(tree, target)


def _unmount_machines_groups() -> bool:
    """Returns whether that was possible. In a user namespace, inherited mounts are locked."""
    try:
        kernel.detach(ROOT)
    except OSError:
        return False
    return True


def sysfs_without_groups() -> Trees:
    """The machine's /sys with an empty /sys/fs/cgroup. A copy of the whole would list the machine's groups first."""
    names = [*os.listdir('/sys'), *(f'fs/{name}' for name in os.listdir('/sys/fs'))]
    yield _directories(names), '/sys'
    for name in names:
        if name not in {'fs', 'fs/cgroup'}:
            yield _bound(f'/sys/{name}'), f'/sys/{name}'


def _version_1(hierarchies: Collection[str], files: str, enforced: Collection[str]) -> Trees:
    links = {name: joint for joint in hierarchies for name in joint.split(',') if name != joint}
    if 'cpu' in hierarchies:  # dask knows only the name of the joint hierarchy
        links['cpu,cpuacct'] = 'cpu'
    yield _directories(hierarchies, links), ROOT
    for joint in hierarchies:
        target = f'{ROOT}/{joint}'
        yield from _hierarchy(target, joint)
        if not any(name in enforced for name in joint.split(',')):
            # Java insists on a mount of cpuset. That group is the agent's, so it stays hidden.
            yield _bound(files) if files and joint != 'cpuset' else _directories(()), target


def _version_2(files: str, enforced: Collection[str], variables: Iterable[str]) -> Trees:
    first = next((tree for tree, _ in _hierarchy(ROOT)), -1)
    there = [name for name in os.listdir(files) if first >= 0 and os.access(name, os.F_OK, dir_fd=first)]
    covers = ((_bound(f'{files}/{name}'), f'{ROOT}/{name}') for name in there if name.split('.')[0] not in enforced)
    if 'memory.max' in there and 'cpu.max' in there:
        yield first, ROOT
        yield from covers
    elif 'memory.max' in there or (there and any(name.startswith(CHECK_THE_TYPE) for name in variables)):
        yield _directories(map(os.path.basename, (ROOT, ASIDE))), '/sys/fs'
        yield first, ASIDE
        yield from _hierarchy(ROOT)
        yield from covers
        yield from _hierarchy(ASIDE)
        yield _bound(files), ASIDE
    else:
        if there:
            yield first, ROOT
        yield _bound(files), ROOT


def _hierarchy(target: str, controllers: str = '') -> Trees:
    """A new mount of version 2, or of these controllers of version 1. Nothing if the kernel refuses it."""
    try:
        tree = kernel.new_tree('cgroup' if controllers else 'cgroup2', FLAGS, controllers)
    except OSError:  # programs that read fixed paths still find the plain files
        return
    yield tree, target


def _bound(path: str) -> int:
    return kernel.restrict(kernel.copy_tree(path), FLAGS, recursive=True)


def _directories(names: Iterable[str], links: Mapping[str, str] | None = None) -> int:
    """A read-only file system with nothing but these directories and links."""
    tree = kernel.new_tree('tmpfs', FLAGS & ~MS_RDONLY, 'mode=755,size=4k')
    for name in names:
        os.mkdir(name, dir_fd=tree)
    for name, target in (links or {}).items():
        os.symlink(target, name, dir_fd=tree)
    return kernel.restrict(tree, MS_RDONLY, recursive=False)
