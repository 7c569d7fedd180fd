"""The files of a stand-in in the namespace sandbox: those of the machine, under a writable layer of its own.

Every mount of the machine is read-only in the container's mount namespace. That alone protects the machine. Overlays
then make directories writable again, and keep the changes in the pod's directory.

An overlay spans one file system, and each costs time. So only the directories in which programs usually write get one.
For root, the overlay of `/` serves most of them. In a user namespace the kernel refuses an overlay of a directory
that has mounts of the machine below it, as `/` always has. Such a directory is covered by a tmpfs with the same
entries, in which new names can be created, and its subdirectories get the overlays.
Source: the kernel's filesystems/overlayfs.rst; "Restrictions on mount namespaces" in mount_namespaces(7).
"""

import contextlib
import os
import stat
from collections.abc import Iterable

from knode.node.linux import kernel
from knode.runtime.shim import cgroup_view, devices, mounts, rootfs
from knode.runtime.shim.sandbox import Spec

PLACES_MAX = 32
"""The most directories that get an overlay or a cover. Any others stay read-only."""
_OF_SYSTEM = ('/etc', '/run', '/usr', '/var')
_TEMPORARY = ('/tmp', '/var/tmp')  # noqa: S108 — no file is created here
_OF_KERNEL = ('/dev', '/proc', '/sys')


def enter(spec: Spec) -> None:
    """Give the caller a stand-in's files, in a new mount namespace. Raises OSError, MountError."""
    volumes = list(mounts.separate(spec['mounts']))
    mounts.hide_pod_volumes(spec.get('hidden_pods', ''))
    groups = spec.get('cgroup_view')
    cgroup_view.separate(groups)
    # These are taken now, while the machine's mounts are still writable.
    of_kernel = {'/proc': kernel.new_tree('proc', rootfs.INERT) if spec['own_proc'] else kernel.copy_tree('/proc')}
    if spec['privileged']:
        of_kernel['/sys'] = kernel.copy_tree('/sys')
    layer = _Layer(spec['layer']['directory'])
    if not spec['read_only_root']:
        layer.prepare([*_TEMPORARY, *spec['layer']['places']])

    kernel.set_read_only('/', value=True, recursive=True)
    own_systems = layer.attach()
    own_systems.add(mounts.cover('/dev', spec['staging']))
    for path, tree in of_kernel.items():
        kernel.attach_tree(tree, path)
    if not spec['privileged']:
        rootfs.make_read_only(rootfs.READ_ONLY)
    cgroup_view.show(groups)
    targets = mounts.place_all(spec['mounts'], volumes, spec['staging'], own_systems)
    if spec['read_only_root']:
        mounts.seal_root(spec['mounts'], targets, with_submounts=False)
    _allow_touching_devices()


def _allow_touching_devices() -> None:
    """Keep `touch /dev/null` working, where the container has no right to change the machine's node anyway."""
    if devices.root_may_change(os.stat('/dev/null')):
        return
    with contextlib.suppress(PermissionError):  # it is read-only on the machine too
        kernel.set_read_only('/dev/null', value=False, recursive=False)


class _Layer:
    """The overlays and covers of one container."""

    def __init__(self, directory: str) -> None:
        os.makedirs(directory, 0o700, exist_ok=True)
        self._directory = directory
        self._mount_points = mounts.mount_points()
        self._places: dict[str, int | None] = {}
        """The directories that become writable, each with its detached overlay, or with None if it gets a cover."""

    def prepare(self, of_user: Iterable[str]) -> None:
        """Make the overlays. of_user: directories whose subdirectories get overlays if they themselves cannot."""
        top_level = [path for path in self._mount_points if path.count('/') == 1]
        for path in ('/', *_OF_SYSTEM, *top_level):
            self._add(path)
        waiting = list(of_user)
        for path in waiting:  # it grows
            if len(self._places) >= PLACES_MAX:
                return
            if self._add(path):
                waiting += sorted(entry.path for entry in os.scandir(path) if entry.is_dir(follow_symlinks=False))

    def _add(self, directory: str) -> bool:
        """Make a directory a place, if the user may write there. Returns whether it gets only a cover."""
        path = os.path.realpath(directory)
        if path not in self._places:
            if not _may_write(path) or self._is_in_overlay(path):
                return False
            is_refused = bool(self._mounts_below(path)) and kernel.has_locked_mounts(path)
            self._places[path] = None if is_refused else self._overlay(path)
        return self._places[path] is None

    def _is_in_overlay(self, path: str) -> bool:
        """Whether the overlay of a directory further up makes a path writable already."""
        while path != '/' and path not in self._mount_points:
            path = os.path.dirname(path)
            if self._places.get(path) is not None:
                return True
        return False

    def _overlay(self, path: str) -> int | None:
        """A detached overlay of a directory; None if its file system cannot be a lower layer, as FAT cannot."""
        name = f'{self._directory}/{len(self._places)}'
        os.mkdir(name, 0o700)  # a full disk is an error
        with contextlib.suppress(OSError):
            return _new_overlay(path, upper=name, work=f'{name}.work')
        # The data directory may be unfit for a writable layer, as on NFS or on an overlay. Memory always serves.
        kernel.mount('tmpfs', name, 'tmpfs', options='mode=700')
        with contextlib.suppress(OSError):
            return _new_overlay(path, upper=f'{name}/upper', work=f'{name}/work')
        return None

    def attach(self) -> set[int]:
        """Put the overlays and covers in place, and return the device numbers of their file systems."""
        places = {'/': None} | self._places
        for path, overlay in sorted(places.items()):  # a directory comes before those below it
            if overlay is None:
                mounts.cover(path, staging=self._directory)
            else:
                self._attach_overlay(overlay, path)
        return {os.stat(path).st_dev for path in places}

    def _attach_overlay(self, overlay: int, path: str) -> None:
        """Attach an overlay, and on top of it the mounts that it would hide."""
        covered = os.open(path, os.O_PATH | os.O_CLOEXEC)
        kernel.attach_tree(overlay, path)
        for mount_point in self._mounts_below(path):
            below = mount_point.removeprefix(path)
            # One that cannot be reached, such as another user's FUSE mount, was closed to the container before.
            with contextlib.suppress(OSError):
                source = f'/proc/self/fd/{covered}/{below}'
                kernel.mount(source, f'/proc/self/fd/{overlay}/{below}', flags=kernel.MS_BIND | kernel.MS_REC)
        if path == '/':  # a process does not see a mount over its own root
            rootfs.pivot(f'/proc/self/fd/{overlay}')

    def _mounts_below(self, directory: str) -> list[str]:
        """The outermost mount points below a directory."""
        outermost: list[str] = []
        for path in self._mount_points:
            if _is_below(path, directory) and not (outermost and _is_below(path, outermost[-1])):
                outermost.append(path)
        return outermost


def _is_below(path: str, directory: str) -> bool:
    return path != directory and path.startswith(directory.rstrip('/') + '/')


def _may_write(path: str) -> bool:
    """Whether a path is a directory of ordinary files in which the agent's user could write on the machine."""
    if any(path == top or _is_below(path, top) for top in _OF_KERNEL):
        return False
    return os.access(f'{path}/.', os.R_OK | os.W_OK)


def _new_overlay(lower: str, *, upper: str, work: str) -> int:
    """A detached overlay of one directory. Raises OSError."""
    for path in (upper, work):
        os.makedirs(path, 0o700, exist_ok=True)
    # The top of an overlay shows the owner and the mode of its upper directory.
    like = os.stat(lower)
    if devices.root_may_change(like):
        with contextlib.suppress(OSError):  # the user namespace lacks the group
            os.chown(upper, like.st_uid, like.st_gid)
    os.chmod(upper, stat.S_IMODE(like.st_mode))
    # Directories are named by descriptor, because an option may contain neither a comma nor a colon.
    paths = {'lowerdir': lower, 'upperdir': upper, 'workdir': work}
    opened = {option: os.open(path, os.O_PATH | os.O_CLOEXEC) for option, path in paths.items()}
    directories = ','.join(f'{option}=/proc/self/fd/{fd}' for option, fd in opened.items())
    overlay = kernel.new_tree('overlay', kernel.MS_NODEV, f'{rootfs.OVERLAY_OPTIONS},{directories}')
    rootfs.remove_volatile_marker(opened['workdir'])
    return overlay
