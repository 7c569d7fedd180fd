"""Volumes that must not reach a disk, where no sandbox can hold them: a private directory on an existing tmpfs.

All users can write to /dev/shm, so the directory's owner and mode are checked: one that another user created first is
not used. It holds `<pod uid>/<volume>`, and the node's data directory links to it. It exists while the node has such a
pod. systemd empties it when its user logs out (RemoveIPC in logind.conf(5)); the volumes are then written again.
"""

import contextlib
import os
import stat
from collections.abc import Iterable
from pathlib import Path

import psutil
import structlog

from kcore import presence
from knode.images.layers.removal import remove_tree
from knode.node.naming import short_hash

log = structlog.get_logger('knode.volumes')

SYSTEMS = frozenset(('tmpfs', 'ramfs'))
DATA_BYTES_MIN = 256 << 20
"""The least size of a tmpfs that also holds what containers write. Docker's /dev/shm has 64 MiB."""
LINK = 'memory'
"""The symlink in the node's data directory that leads to its directory in memory."""


class MemoryVolumes:
    """The pods' directories on a tmpfs. There are none if the tmpfs is missing or cannot be trusted."""

    def __init__(self, root: Path | None = None, *, declined: bool = False) -> None:
        """declined: keep no volumes in memory, even where a sandbox could hold them."""
        self._root = root
        self.declined = declined
        self._seen: set[str] = set()
        """The uids of the pods whose directories existed at the last look."""

    @classmethod
    def open(cls, parent: str, data_dir: Path) -> MemoryVolumes:
        """Open the node's directory below `parent`, which is on a tmpfs. An empty `parent` keeps nothing in memory."""
        if not parent:
            return cls(declined=True)
        root = Path(parent) / _name(data_dir)
        system = _file_system(root)
        if system not in SYSTEMS:
            log.warning('--memory-dir is not in memory, and is not used', directory=parent, file_system=system)
            return cls()
        link = data_dir / LINK
        # A link that is right stays, since a full disk must not keep an agent from starting.
        if not presence.is_symlink(link) or Path(os.readlink(link)) != root:
            link.unlink(missing_ok=True)
            link.symlink_to(root)
        return cls(root)

    def directory(self, uid: str) -> Path | None:
        """A pod's directory in memory, created if missing; None if its volumes are kept on disk."""
        if self._root is None:
            return None
        try:
            _make_private(self._root)
            _make_private(self._root / uid)
        except OSError as e:
            log.warning('volumes of Secrets and tokens lie on disk', directory=str(self._root), err=str(e))
            return None
        self._seen.add(uid)
        return self._root / uid

    def has_vanished(self, uid: str) -> bool:
        """Whether another program has deleted a pod's directory since the last call."""
        if self._root is not None and presence.exists(self._root / uid):
            self._seen.add(uid)
            return False
        was_seen = uid in self._seen
        self._seen.discard(uid)
        return was_seen

    def data_directory(self, uid: str) -> Path | None:
        """Like `directory`, for the data that containers write; None if they could crowd out the node's tokens."""
        directory = self.directory(uid)
        if directory is None:
            return None
        found = os.statvfs(directory)
        return directory if found.f_blocks * found.f_frsize >= DATA_BYTES_MIN else None

    def remove(self, uid: str) -> None:
        self._seen.discard(uid)
        if self._root is not None:
            try:
                remove_tree(self._root / uid)
            except OSError as e:
                log.error('volumes in memory not removed', uid=uid, err=str(e))
            with contextlib.suppress(OSError):  # other pods are in it
                self._root.rmdir()

    def sweep(self, known: set[str]) -> None:
        """Remove the directories in memory that belong to no known pod."""
        if self._root is not None and presence.exists(self._root):
            for uid in set(os.listdir(self._root)) - known:
                self.remove(uid)


def discard(data_dir: Path, stopped: Iterable[str] = ()) -> None:
    """Remove the directory in memory of a node that no longer runs. stopped: the uids of the pods that were running."""
    with contextlib.suppress(OSError):  # it has left nothing, or what is there is not ours
        root = Path(os.readlink(data_dir / LINK))
        (data_dir / LINK).unlink()
        _make_private(root)
        if root.name in (_name(data_dir), _name(data_dir.resolve())):
            remove_tree(root)
            return
        # The data directory was moved or copied here, and a node at its old path may be using the directory in memory.
        for uid in stopped:
            remove_tree(root / uid)
        root.rmdir()


def _name(data_dir: Path) -> str:
    return f'kubeling-{short_hash(str(data_dir))}'


def _file_system(path: Path) -> str:
    """What kind of file system `path` is in, or would be."""
    around = (p for p in psutil.disk_partitions(all=True) if path.is_relative_to(p.mountpoint))
    return max(around, key=lambda p: len(p.mountpoint)).fstype


def _make_private(path: Path) -> None:
    """Create a directory that only its owner can enter. Raises OSError, also if another user owns it."""
    try:
        path.mkdir(0o700)
    except FileExistsError:
        found = path.lstat()
        if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid() or stat.S_IMODE(found.st_mode) & 0o077:
            raise PermissionError(f'{path} is not ours alone') from None
