"""The root file system of a container that has an image: an overlay of its layers, /dev, /sys, /proc and volumes.

Everything that comes from the host is first opened as a detached mount. Then the overlay becomes the root and the
host's tree is dropped. Only then are paths of the image resolved, so that no symlink in it can lead outside.
Source: OCI runtime-spec config-linux.md (default file systems and devices), the kernel's filesystems/overlayfs.rst,
Kubernetes pkg/securitycontext/util.go (masked and read-only paths).
"""

import errno
import os
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from knode.node.linux import kernel
from knode.node.linux.dev import DEFAULT_DEVICES, DEV_LINKS
from knode.node.linux.kernel import MS_BIND, MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY
from knode.runtime.shim import cgroup_view, devices, mounts, own_ids
from knode.runtime.shim.mounts import MountError

INERT = MS_NOSUID | MS_NODEV | MS_NOEXEC
OVERLAY_OPTIONS = 'userxattr,volatile,index=off'
"""`volatile`: a writable layer ends with its container, and unmounting would otherwise sync the host's whole disk."""
NOT_OF_HOST = frozenset((*DEV_LINKS, 'pts', 'shm', 'mqueue', 'console', 'termination-log'))
"""Entries of /dev that are the container's own even when it is privileged."""
MASKED = tuple(
    filter(
        os.path.exists,
        (
            '/proc/acpi',
            '/proc/asound',
            '/proc/interrupts',
            '/proc/kcore',
            '/proc/keys',
            '/proc/latency_stats',
            '/proc/sched_debug',
            '/proc/scsi',
            '/proc/timer_list',
            '/proc/timer_stats',
            '/sys/firmware',
            '/sys/devices/virtual/powercap',
        ),
    )
)
READ_ONLY = tuple(filter(os.path.exists, ('/proc/bus', '/proc/fs', '/proc/irq', '/proc/sys', '/proc/sysrq-trigger')))
DEV_OPTIONS = 'mode=755,size=65536k'
CONSOLE = '/dev/console'
PROC_FILES = frozenset(f'/proc/{n}' for n in ('cpuinfo', 'diskstats', 'loadavg', 'meminfo', 'stat', 'swaps', 'uptime'))


class Tree(NamedTuple):
    """A detached mount, and its place in the container."""

    fd: int
    target: str


def enter(spec: Mapping[str, Any], *, tty: bool) -> None:
    """Make the image the caller's root, in a new mount namespace. Raises OSError, MountError."""
    root = spec['root']
    privileged = bool(spec['privileged'])
    shifted = spec['own_ids'] if spec.get('own_ids') and spec['own_ids'].first else None
    copies = mounts.separate(spec['mounts'], kernel.CLONE_NEWCGROUP, shifted.namespace if shifted else -1)
    _mount_overlay(root, 0 if privileged else MS_NODEV, shifted)
    sources = list(zip(spec['mounts'], copies, strict=True))
    proc = kernel.new_tree('proc', INERT) if spec['own_proc'] else kernel.copy_tree('/proc')
    view = spec.get('cgroup_view')
    system = [*_sysfs(writable=privileged, own_groups=bool(view)), *cgroup_view.trees(view, spec['env'])]
    nodes = devices.OwnNodes(root['work'], shifted.first if shifted else 0)
    in_dev = list(_devices(nodes, tty=tty, privileged=privileged))
    volumes = [_volume(m, tree, nodes, privileged=privileged) for m, tree in sources]
    volumes.sort(key=lambda volume: volume.target.count('/'))  # containerd's order, which matters with links
    masked = not (privileged or spec.get('unmasked'))
    of_kernel = _kernel_files() if not shifted and devices.root_may_change(os.stat('/proc')) else READ_ONLY
    sysctls = [Tree(kernel.copy_tree(file), path) for path, file in root.get('sysctls', {}).items()]
    in_proc = [*filter(_may_cover_proc, volumes), *cgroup_view.controller_list(view), *sysctls]
    volumes = [tree for tree in volumes if tree not in in_proc]
    if shifted:
        own_ids.shift_volumes(shifted, [(m, tree) for m, tree in sources if not m.get('layers')])

    sys.meta_path.clear()  # from here on an import would run the image's code with the shim's rights
    pivot(root['upper'])
    for path in root['volumes']:
        _make_directory(path)
    kernel.mount('tmpfs', '/dev', 'tmpfs', MS_NOSUID if privileged else MS_NOSUID | MS_NODEV, DEV_OPTIONS)
    fill_dev('/dev', in_dev)
    for fd, target in system:
        kernel.attach_tree(fd, target)
    if spec['read_only_root']:
        _keep_writable(root['volumes'])
    for tree in volumes:
        _attach(tree)
    _make_directory(spec['cwd'])
    kernel.attach_tree(proc, '/proc')  # last, because its magic links lead to whatever a process has open
    if masked:
        make_read_only(of_kernel)
    for fd, target in in_proc:
        if os.access(target, os.F_OK):
            kernel.attach_tree(fd, target)
    if masked:
        mask(MASKED)
    if spec['read_only_root']:
        kernel.set_read_only('/', value=True, recursive=False)
    if tty:  # reopened, so that ttyname(3) finds it
        console = os.open(CONSOLE, os.O_RDWR | os.O_CLOEXEC)
        for stream in range(3):
            os.dup2(console, stream)


def _sysfs(*, writable: bool, own_groups: bool) -> list[tuple[int, str]]:
    try:
        return [(kernel.new_tree('sysfs', INERT if writable else INERT | MS_RDONLY), '/sys')]
    except PermissionError:  # only the owner of the network namespace may mount one
        if own_groups:
            return list(cgroup_view.sysfs_without_groups())
        return [(kernel.restrict(kernel.copy_tree('/sys'), MS_RDONLY, recursive=True), '/sys')]


def _devices(nodes: devices.OwnNodes, *, tty: bool, privileged: bool) -> Iterator[Tree]:
    paths = _all_devices() if privileged else [f'/dev/{name}' for name in DEFAULT_DEVICES]
    for path in paths:
        tree = kernel.copy_tree(path)
        yield Tree(nodes.instead_of(tree) if devices.is_node(os.fstat(tree)) else tree, path)
    if tty:  # this terminal was made for the container, and ends with it
        yield Tree(kernel.copy_tree(os.ttyname(0)), CONSOLE)


def _all_devices() -> Iterator[str]:
    """The entries of the machine's /dev. Each directory is followed by the nodes in it."""
    for entry in os.scandir('/dev'):
        if not entry.is_symlink() and entry.name not in NOT_OF_HOST:
            yield entry.path
            if entry.is_dir():
                yield from devices.nodes_below(entry.path)


def _volume(mount: Mapping[str, Any], tree: int, nodes: devices.OwnNodes, *, privileged: bool) -> Tree:
    """A volume's mount, with nodev unless privileged: root may create device nodes, and nothing else blocks them."""
    source = os.fstat(tree)
    if devices.is_usual(source) or (mount.get('is_device') and devices.is_node(source)):
        tree = nodes.instead_of(tree)
    elif not (privileged or mount.get('is_device')):
        kernel.restrict(tree, MS_NODEV, recursive=True)
    return Tree(tree, mounts.normal_target(mount['target']))


def _may_cover_proc(tree: Tree) -> bool:
    """Whether runc allows this mount in /proc: the machine's own /proc, or one of a few files (`checkProcMount`)."""
    if tree.target == '/proc':
        return os.path.samestat(os.fstat(tree.fd), os.stat('/proc'))
    return tree.target in PROC_FILES


def _mount_overlay(root: Mapping[str, Any], flags: int, shifted: own_ids.OwnIds | None) -> None:
    """Mount the overlay on its own upper directory.

    Layers are named relative to their store, and the rest by descriptor.
    """
    upper, work = (_open_directory(root[name]) for name in ('upper', 'work'))
    store, lower = mounts.relative_layers(root['layers'])
    os.chdir(own_ids.shift_layers(shifted, store, root['upper']) if shifted else store)
    directories = f'lowerdir={lower},upperdir=/proc/self/fd/{upper},workdir=/proc/self/fd/{work}'
    kernel.mount('overlay', root['upper'], 'overlay', flags, f'{OVERLAY_OPTIONS},{directories}')
    remove_volatile_marker(work)


def remove_volatile_marker(work: int) -> None:
    """Remove the kernel's marker from the work directory of a new overlay.

    The marker would refuse the next attempt's mount, and its mode the removal by the agent.
    """
    os.chmod('work', 0o700, dir_fd=work)
    os.unlink('work/incompat/volatile/dirty', dir_fd=work)
    os.rmdir('work/incompat/volatile', dir_fd=work)
    os.rmdir('work/incompat', dir_fd=work)


def pivot(root: str) -> None:
    """Make a mount the caller's root, and drop all mounts outside it."""
    os.chdir(root)
    kernel.pivot_root('.', '.')
    kernel.detach('.')
    os.chdir('/')
    for path in ('/dev', '/proc', '/sys'):
        _make_directory(path)
        if not stat.S_ISDIR(os.lstat(path).st_mode):
            raise MountError(f'"{path}" is not a directory in the image')


def _open_directory(path: str) -> int:
    _make_directory(path)
    return os.open(path, os.O_PATH | os.O_CLOEXEC)


def _make_directory(path: str) -> None:
    if not os.access(path, os.F_OK):
        os.makedirs(os.path.realpath(path))


def fill_dev(dev: str, trees: Sequence[Tree]) -> None:
    """Make an empty directory a /dev with these mounts, the usual links, and terminals of its own."""
    for fd, target in trees:
        path = dev + target.removeprefix('/dev')
        if not os.access(path, os.F_OK):
            _make_like(fd, path)
        kernel.attach_tree(fd, path)
    for name, target in DEV_LINKS.items():
        os.symlink(target, f'{dev}/{name}')
    os.mkdir(f'{dev}/pts')
    kernel.mount('devpts', f'{dev}/pts', 'devpts', MS_NOSUID | MS_NOEXEC, 'newinstance,ptmxmode=0666,mode=0620')
    _mount_queues(f'{dev}/mqueue')


def _mount_queues(path: str) -> None:
    """Show the POSIX message queues of the pod in /dev/mqueue.

    The directory stays empty if the kernel has no such queues, or if they are the machine's and the agent is not root.
    """
    os.mkdir(path)
    try:
        kernel.mount('mqueue', path, 'mqueue', INERT)
    except OSError as e:
        if e.errno not in {errno.ENODEV, errno.EPERM, errno.EACCES}:
            raise


def _keep_writable(paths: Sequence[str]) -> None:
    for path in paths:
        _make_directory(path)
        kernel.mount(path, path, flags=MS_BIND)


def _make_like(tree: int, path: str) -> None:
    """Create a mount point: a directory or a file, as the detached mount needs."""
    if stat.S_ISDIR(os.fstat(tree).st_mode):
        os.mkdir(path)
    else:
        os.mknod(path, 0o644)


def _attach(tree: Tree) -> None:
    target = os.path.realpath(tree.target)
    if target == '/':
        raise MountError(f'mount path "{tree.target}" is the root of the container')
    if f'{target}/'.startswith('/proc/'):
        raise MountError(f'"{tree.target}" cannot be mounted because it is inside /proc')
    if not os.access(target, os.F_OK):
        _make_directory(os.path.dirname(target))
        _make_like(tree.fd, target)
    elif os.path.isdir(target) != stat.S_ISDIR(os.fstat(tree.fd).st_mode):
        raise MountError(f'mount path "{tree.target}": not a directory: a file and a directory cannot cover each other')
    kernel.attach_tree(tree.fd, target)


def _kernel_files() -> list[str]:
    """The entries of /proc that belong to no process. Root's `chmod` of one would show on the machine."""
    return [entry.path for entry in os.scandir('/proc') if not (entry.name.isdecimal() or entry.is_symlink())]


def make_read_only(paths: Sequence[str]) -> None:
    for path in paths:
        if os.access(path, os.F_OK):
            kernel.attach_tree(kernel.restrict(kernel.copy_tree(path), MS_RDONLY, recursive=True), path)


def mask(paths: Sequence[str]) -> None:
    for path in paths:
        if os.path.isdir(path):
            kernel.mount('tmpfs', path, 'tmpfs', MS_RDONLY)
        elif os.access(path, os.F_OK):  # a volume may cover it
            kernel.mount('/dev/null', path, flags=MS_BIND)
