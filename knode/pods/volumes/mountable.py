"""The mounts of a container that runc refuses with every image. Pure; part of `knode.pods.impossible`.

runc attaches the outer mounts first, each read-only at once if it is to be so. It creates a missing mount point, which
fails in a read-only volume. A file and a directory cannot cover each other. Last it creates the working directory.
Source: runc libcontainer/rootfs_linux.go, makeMounts in pkg/kubelet/kubelet_pods.go.
"""

import enum
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from kcore.meta.objects import Obj
from knode.pods.model import containers_of
from knode.pods.volumes.nesting import absolute, by_path, enclosing, mount_points

CONTENT_KINDS = ('configMap', 'secret', 'downwardAPI', 'projected')
"""The types of the volumes whose files are made of API objects. They are always mounted read-only."""
NODE_FILES = ('/etc/hosts', '/etc/hostname', '/etc/resolv.conf')
"""The files that a node mounts in every container, unless a volume has that very path."""
COVERABLE_IN_PROC = frozenset({
    'cpuinfo', 'diskstats', 'loadavg', 'meminfo', 'net/dev', 'slabinfo', 'stat', 'swaps', 'uptime',
    'sys/crypto/fips_enabled', 'sys/kernel/ns_last_pid',
})  # fmt: skip
IN_SYSFS = frozenset({
    'block', 'bus', 'class', 'dev', 'devices', 'firmware', 'fs', 'hypervisor', 'kernel', 'module', 'power',
})  # fmt: skip
"""The directories at the top of /sys. Not even root can make another."""


class Entry(enum.Enum):
    """What a path in a volume is when the container starts."""

    FILE = enum.auto()
    DIRECTORY = enum.auto()
    MISSING = enum.auto()
    BELOW_FILE = enum.auto()
    UNKNOWN = enum.auto()


_HOST_PATH_TYPES = {
    **dict.fromkeys(('Directory', 'DirectoryOrCreate'), Entry.DIRECTORY),
    **dict.fromkeys(('File', 'FileOrCreate', 'Socket', 'CharDevice', 'BlockDevice'), Entry.FILE),
}


def mount_error(spec: Obj, c: Obj, files: Mapping[str, Collection[str]]) -> str:
    """Why runc cannot arrange the container's mounts; empty if it may. See `impossible.start_error` for `files`."""
    mounts = by_path(c)
    volumes = _Volumes(spec, files)
    wanted = [(path, volumes.source(mount)) for path, mount in mounts.items()]
    wanted += [(path, Entry.FILE) for path in NODE_FILES if path not in mounts]
    for path, source in wanted:
        is_of_host = path in mounts and volumes.is_of_host(mounts[path])
        why = _place_error(path, mounts, is_of_host=is_of_host) or _cover_error(source, volumes.beneath(path, mounts))
        if why:
            return f'error mounting volumes: "{path}": {why}'

    # The file of the termination message is mounted after a volume of the same path.
    path = absolute(c.get('terminationMessagePath') or '/dev/termination-log')
    why = _place_error(path, mounts, is_of_host=False) or _cover_error(Entry.FILE, volumes.visible(path, mounts))
    if why:
        return f'error mounting volumes: "{path}" (terminationMessagePath): {why}'

    path = absolute(c.get('workingDir') or '/')
    why = _cover_error(Entry.DIRECTORY, volumes.visible(path, mounts))
    return f'mkdir {path} (workingDir): {why}' if why else ''


def _place_error(path: str, mounts: Collection[str], *, is_of_host: bool) -> str:
    """Why nothing may be mounted at a path. Only a host path may show the node's /proc or /sys."""
    if path == '/':
        return 'it is the root of the container'
    if path == '/proc' and not is_of_host:
        return 'it cannot be mounted because it is not of type proc'
    if path.startswith('/proc/') and path.removeprefix('/proc/') not in COVERABLE_IN_PROC:
        return 'it cannot be mounted because it is inside /proc'
    is_in_sysfs = path.startswith('/sys/') and '/sys' not in mounts
    if is_in_sysfs and path.split('/')[2] not in IN_SYSFS and not is_of_host:
        return 'read-only file system'
    return ''


def _cover_error(source: Entry, point: Entry) -> str:
    if point is Entry.MISSING:  # that is known only of a volume to which no container can write
        return 'read-only file system'
    if point is Entry.BELOW_FILE or {source, point} == {Entry.FILE, Entry.DIRECTORY}:
        return 'not a directory'
    return ''


class _Volumes:
    """Tells what the paths in a pod's volumes are. Most pods need none of its indexes, so they are built on demand."""

    def __init__(self, spec: Obj, files: Mapping[str, Collection[str]]) -> None:
        self._spec = spec
        self._files = files
        self._volumes = {volume['name']: volume for volume in spec.get('volumes') or ()}
        self._listings: dict[str, _Listing] = {}

    def is_of_host(self, mount: Obj) -> bool:
        """Whether a mount may show any file or directory of the node. A claim can lead to a host path."""
        volume = self._volumes.get(mount['name'], {})
        return not volume.keys() & {'emptyDir', *CONTENT_KINDS}

    def source(self, mount: Obj, below: str = '') -> Entry:
        """What a mount shows at its own path, or at the path `below` that."""
        name = mount['name']
        path = absolute(f'{mount.get("subPath") or ""}/{below}')
        if mount.get('subPathExpr'):
            return Entry.UNKNOWN
        if self.is_of_host(mount):
            declared = self._volumes.get(name, {}).get('hostPath', {}).get('type')
            return _HOST_PATH_TYPES.get(declared, Entry.UNKNOWN) if path == '/' else Entry.UNKNOWN
        if path == '/':
            return Entry.DIRECTORY
        if name not in self._listings:
            nested = self._nested.get(name, ())
            self._listings[name] = _Listing(self._volumes[name], self._uses[name], nested, self._files.get(name))
        return self._listings[name].entry(path)

    def beneath(self, path: str, mounts: Mapping[str, Obj]) -> Entry:
        """What a container has at a path before anything is mounted there."""
        outer = enclosing(path, mounts)
        if not outer:
            return Entry.UNKNOWN
        if self.source(mounts[outer]) is Entry.FILE:
            return Entry.BELOW_FILE
        return self.source(mounts[outer], path.removeprefix(outer))

    def visible(self, path: str, mounts: Mapping[str, Obj]) -> Entry:
        """What a container has at a path once all its volumes are mounted."""
        return self.source(mounts[path]) if path in mounts else self.beneath(path, mounts)

    @cached_property
    def _nested(self) -> Mapping[str, Collection[str]]:
        return mount_points(self._spec)

    @cached_property
    def _uses(self) -> Mapping[str, Sequence[Obj]]:
        """The volumeMounts of all containers, by the volume's name."""
        found = defaultdict(list)
        for c, _ in containers_of(self._spec):
            for mount in c.get('volumeMounts') or ():
                found[mount['name']].append(mount)
        return found


class _Listing:
    """The known content of an emptyDir, or of a volume of API objects. Its paths begin with a slash."""

    def __init__(
        self, volume: Obj, uses: Sequence[Obj], nested: Collection[str], files: Collection[str] | None
    ) -> None:
        """uses: all mounts of the volume. nested: the mount points in it. files: those that the node has read."""
        if 'emptyDir' in volume:
            nested = ()
            files = () if all(mount.get('readOnly') for mount in uses) else None
        elif files is None:
            files = _declared_files(volume)
        self._knows_files = files is not None
        self._knows_sub_paths = not any(mount.get('subPathExpr') for mount in uses)
        hiding = {point.partition('/')[0] for point in nested}
        self._files = {absolute(file) for file in files or () if file.partition('/')[0] not in hiding}
        self._mount_points = sorted(f'/{point}/' for point in nested)
        # A kubelet makes a directory for a subPath that is missing.
        sub_paths = (absolute(mount.get('subPath') or '') for mount in uses)
        self._paths = sorted(f'{path}/' for path in (*self._files, *sub_paths))

    def entry(self, path: str) -> Entry:
        if _has_prefix(self._mount_points, f'{path}/'):
            return Entry.DIRECTORY
        if not self._knows_files or path.startswith('/..'):  # such as ..data
            return Entry.UNKNOWN
        if path in self._files:
            return Entry.FILE
        if _has_prefix(self._paths, f'{path}/'):
            return Entry.DIRECTORY
        return Entry.MISSING if self._knows_sub_paths else Entry.UNKNOWN


def _has_prefix(ordered: Sequence[str], prefix: str) -> bool:
    """Whether one of the sorted strings begins with `prefix`."""
    index = bisect_left(ordered, prefix)
    return index < len(ordered) and ordered[index].startswith(prefix)


def _declared_files(volume: Obj) -> list[str] | None:
    """The files of a volume of API objects, if its manifest names them all."""
    sources = (volume['projected'].get('sources') or ()) if 'projected' in volume else [volume]
    files = []
    for source in sources:
        listed = source.get('configMap') or source.get('secret') or source.get('downwardAPI') or {}
        if 'serviceAccountToken' in source:
            files.append(source['serviceAccountToken']['path'])
        elif listed.get('items') and not listed.get('optional'):
            files += [item['path'] for item in listed['items']]
        else:
            return None
    return files
