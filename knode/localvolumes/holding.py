"""What a node knows of the places that can have a hand-made volume's directory. See `kcore.contracts.holders`.

Those are its own root directory, the root directories of its siblings, and the machine.
"""

import asyncio
import contextlib
import itertools
import os
import stat
from collections.abc import AsyncIterator, Iterable
from dataclasses import replace
from os.path import samestat
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import psutil
import structlog

from kclient.api import Client
from kclient.errors import BadRequest, Forbidden, Invalid
from kcore import filelocks, presence
from kcore.contracts import nodemounts
from kcore.contracts.holders import HOLDER, NODE_FOLDER, ROOT, Holder, folder_of_node, is_of_each_node, roots_in
from kcore.contracts.localvolumes import STORE_KEY
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES
from kcore.meta.objects import Obj, get_path, labels_of, name_of
from kcore.meta.selectors import selects_node
from knode.localvolumes.reclaiming import objection_of_pods
from knode.localvolumes.siblings import SiblingRoot
from knode.localvolumes.store import VolumeStore
from knode.node.config import NodeConfig
from knode.runtime.driver import Mount
from knode.runtime.node_root import NodeRoot
from knode.runtime.shim.contract import OF_KERNEL

log = structlog.get_logger('knode.storage')

ENTRIES_MAX = 256
"""How many entries of a directory are read to tell when it was last changed."""
LOCK_POLL_S = 0.05
NETWORK_FILE_SYSTEMS = frozenset((
    '9p', 'afs', 'beegfs', 'ceph', 'cifs', 'fuse', 'gfs2', 'gpfs', 'lustre', 'nfs', 'nfs4', 'ocfs2', 'smb3', 'vboxsf',
    'virtiofs',
))  # fmt: skip
"""The types of file system that several machines can have mounted. `fuse` stands for each `fuse.NAME`."""

type Root = NodeRoot | SiblingRoot


class Copy(NamedTuple):
    """What one root directory has at a path."""

    folder: str
    root: Root
    depth: int = 0
    """How many names of the path exist there."""
    path: str = ''
    """The path without links; empty if it does not exist."""
    changed_ns: int = 0
    """When its files were last changed; 0 if it has none."""

    @property
    def has_files(self) -> bool:
        return self.changed_ns > 0


def changed_ns(path: str | Path) -> int:
    """When a file, or a directory or one of its entries, was last changed; 0 if it is not known to hold data."""
    try:
        found = os.stat(path)
    except OSError:
        return 0
    times = [1, found.st_mtime_ns]
    if not stat.S_ISDIR(found.st_mode):
        return max(times) if found.st_size else 0
    try:
        with os.scandir(path) as listing:
            entries = list(itertools.islice(listing, ENTRIES_MAX))
    except PermissionError:  # a container has closed it to other users, as databases do
        return max(times)
    for entry in entries:
        with contextlib.suppress(FileNotFoundError, PermissionError):  # it is gone, or only its name may be read
            times.append(entry.stat(follow_symlinks=False).st_mtime_ns)
    return max(times) if entries else 0


class Holders:
    """Finds the directories of hand-made volumes for one node, and records their holders."""

    def __init__(self, config: NodeConfig, client: Client, root: NodeRoot | None) -> None:
        self.folder = config.data_dir.name
        self._data = config.data_dir.parent
        self._client = client
        self._store = VolumeStore(config.volume_store)
        self._root = root
        self._mounts = sorted(map(nodemounts.parse, config.node_mounts), key=lambda mount: len(mount.node))

    @property
    def store(self) -> str:
        """The id of the node's volume store; empty if that could not be opened."""
        return self._store.id()

    def on_machine(self, path: PurePosixPath) -> Path | None:
        """The machine's file that a path of this node stands for; None if it lies in the node's root directory."""
        if self._root is None:
            return Path(path)
        mount = self._mount_over(path)
        return Path(mount.machine, path.relative_to(mount.node)) if mount else None

    def _mount_over(self, path: PurePosixPath) -> nodemounts.NodeMount | None:
        return next((mount for mount in reversed(self._mounts) if path.is_relative_to(mount.node)), None)

    def has_files(self, on_machine: Path) -> bool:
        return changed_ns(on_machine) > 0

    def is_on_network(self, on_machine: Path) -> bool:
        """Whether a path of the machine exists, and lies on a file system that other machines can have too."""
        if not os.path.exists(on_machine):
            return False
        real = on_machine.resolve()
        above = [mount for mount in psutil.disk_partitions(all=True) if real.is_relative_to(mount.mountpoint)]
        top = max(reversed(above), key=lambda mount: len(mount.mountpoint), default=None)
        return top is not None and top.fstype.partition('.')[0] in NETWORK_FILE_SYSTEMS

    def roots(self) -> dict[str, Root]:
        """The root directories that this node can mount from, by their folders. Its own is the first."""
        assert self._root is not None  # each path of a node without a root is `on_machine`
        others = roots_in(self._data) if NODE_FOLDER.fullmatch(self.folder) else {}
        others.pop(self.folder, None)
        return {self.folder: self._root} | {folder: self._as_sibling(root) for folder, root in others.items()}

    def _as_sibling(self, directory: Path) -> SiblingRoot:
        return SiblingRoot(directory, lambda path: not is_of_each_node(path) and self.on_machine(path) is None)

    async def allowed_by(self, persistent: Obj) -> list[str]:
        """The folders of `roots` whose nodes a volume's node affinity selects. Raises kclient errors."""
        folders = list(self.roots())
        required = get_path(persistent, 'spec.nodeAffinity.required')
        if not required or len(folders) == 1:
            return folders
        nodes = (await self._client.list(NODES, label_selector=f'{STORE_KEY}={self.store}')).items
        selected = {folder_of_node(node) for node in nodes if selects_node(required, name_of(node), labels_of(node))}
        return [folder for folder in folders if folder == self.folder or folder in selected]

    async def copies(self, path: PurePosixPath, folders: Iterable[str]) -> list[Copy]:
        """What the roots of these folders have at a path, the likeliest holder first. Raises OSError, NodeError.

        Files come before an empty directory, then what a pod has now, then the newest files. Where the path is missing,
        the root with the most of it comes first, so that a volume lies inside another whose path contains its own.
        """
        roots = self.roots()
        found = [await _look(folder, roots[folder], path) for folder in folders if folder in roots]
        existing = [copy for copy in found if copy.path]
        in_use = {copy.folder for copy in existing if len(existing) > 1 and self._is_in_use(copy)}
        return sorted(found, key=lambda c: (c.has_files, c.folder in in_use, c.changed_ns, c.depth), reverse=True)

    def _is_in_use(self, copy: Copy) -> bool:
        nodes = [self._data / folder for folder in self.roots()]
        return bool(objection_of_pods(str(copy.root.outside(copy.path)), nodes, self._client.env))

    async def is_lasting(self, root: Root, path: PurePosixPath) -> bool:
        """Whether a path is a file of the root directory itself, and not one that a link or a pod's mount leads to."""
        try:
            async with root.open(str(path)) as seen, self._as_sibling(root.directory).open(str(path)) as stored:
                return samestat(os.fstat(seen.fd), os.fstat(stored.fd))
        except FileNotFoundError:
            return False

    @contextlib.asynccontextmanager
    async def choosing(self) -> AsyncIterator[None]:
        """Keep the machine's nodes from choosing holders at once, since two volumes can have one path."""
        with contextlib.ExitStack() as stack:
            while True:
                try:
                    stack.enter_context(filelocks.locked(self._store.root, os.O_RDONLY, wait=False))
                    break
                except BlockingIOError:
                    await asyncio.sleep(LOCK_POLL_S)
            yield

    async def record(self, persistent: Obj, holder: Holder) -> None:
        """Write the holder onto this version of a volume. Raises Conflict, and other kclient errors.

        Upstream's API server refuses that, and so may a policy. Each pod's node then searches the directory anew.
        """
        known = {key: persistent['metadata'][key] for key in ('uid', 'resourceVersion')}
        change = {'metadata': known | {'annotations': {HOLDER: str(holder)}}}
        try:
            await self._client.patch(PERSISTENTVOLUMES, name_of(persistent), change)
        except (Forbidden, BadRequest, Invalid) as e:
            log.warning('the holder of a volume is not recorded', volume=name_of(persistent), err=str(e))

    def sibling_mounts(self, mount: Mount) -> list[Mount]:
        """The mounts for a pod's volume that leads into a sibling's root directory; none for other volumes.

        The first is the volume's own. The others show this node's mounts that lie inside it.
        """
        link = Path(mount.source)
        if self._root is None or not presence.is_symlink(link) or not link.readlink().is_relative_to(self._data):
            return []
        match link.readlink().relative_to(self._data).parts:
            case (folder, name, *names) if name == ROOT and folder != self.folder and NODE_FOLDER.fullmatch(folder):
                path = PurePosixPath('/', *names)
            case _:
                return []
        top = path / mount.sub_path
        covering = self._mount_over(top)
        if covering:
            rest = '/'.join(top.relative_to(covering.node).parts)
            return [
                replace(mount, source=covering.machine, sub_path=rest, read_only=mount.read_only or covering.read_only)
            ]
        inner = [
            Mount(
                m.machine,
                str(mount.target / PurePosixPath(m.node).relative_to(top)),
                mount.read_only or m.read_only,
                has_data=mount.has_data,
            )
            for m in self._mounts
            if PurePosixPath(m.node).is_relative_to(top)
        ]
        # The sibling's mounts of /dev, /proc and /sys exist only in its own namespace.
        return [replace(mount, source=str(path), within=str(self._data / folder / ROOT), replaced=OF_KERNEL), *inner]


async def _look(folder: str, root: Root, path: PurePosixPath) -> Copy:
    with contextlib.suppress(FileNotFoundError, NotADirectoryError):
        async with root.open(str(path)) as found:
            return Copy(folder, root, len(path.parts), found.path, changed_ns(found.pinned))
    for above in itertools.takewhile(lambda above: not is_of_each_node(above), path.parents):
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            async with root.open(str(above)):
                return Copy(folder, root, len(above.parts))
    return Copy(folder, root)
