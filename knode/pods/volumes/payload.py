"""Files of a volume made of API objects, replaced as one by a symlink swap.

Layout: `..2026_…` holds the files, `..data` points to it, each visible name is a symlink through `..data`; a reader
sees all old or all new files. The directories of other volumes' mount points are made first. As upstream, each hides
the file or directory of the same name.
Source: pkg/volume/util/atomic_writer.go, pkg/volume/util/nested_volumes.go.
"""

import contextlib
import itertools
import os
import shutil
import stat
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

from kcore import presence
from knode.node.errors import VolumeError
from knode.node.linux import host


@dataclass(frozen=True, slots=True)
class File:
    """The content, mode and owner of one file of a volume."""

    content: bytes
    mode: int
    uid: int | None = None
    """The file's owner; None for the agent's user."""

    def shared(self) -> File:
        """The same file, made readable by its owner and its group."""
        return replace(self, mode=self.mode | 0o440)


Payload = Mapping[str, File]
"""The files of a volume, by relative path."""


def check_path(path: str) -> str:
    """Check that a path is relative and stays inside the volume. Raises VolumeError."""
    parts = PurePosixPath(path).parts
    if not path or PurePosixPath(path).is_absolute() or '..' in parts or parts[0].startswith('..'):
        raise VolumeError(f'invalid path in volume: {path!r}')
    return path


def write(
    directory: Path,
    payload: Payload,
    stamp: str,
    *,
    gid: int | None = None,
    nested: Collection[str] = (),
    mode: int = 0o777,
) -> bool:
    """Make `directory` hold exactly `payload`. Returns whether anything changed.

    stamp:  distinguishes this version; unique within the directory.
    gid:    the group that may read all of it; None: no particular group.
    nested: the relative paths at which containers mount other volumes.
    mode:   the mode of the directory itself.
    """
    payload = {os.fsdecode(name.encode()): file for name, file in payload.items()}  # UTF-8 in the agent's every locale
    wanted = dict(payload) if gid is None else {name: file.shared() for name, file in payload.items()}
    old = presence.is_dir(directory / '..data')
    if not old:
        _make_root(directory, mode, gid)
    make_mount_points(directory, nested)
    if old and _current(directory) == _bare(wanted):
        return False
    fresh = f'..{stamp}'
    draft = directory / '..data_tmp'
    os.mkdir(directory / fresh, 0o755)
    try:
        for name, file in wanted.items():
            _write(f'{directory}/{fresh}/{check_path(name)}', file, gid)
        draft.unlink(missing_ok=True)
        os.symlink(fresh, draft)
    except OSError, VolumeError:  # the disk is full: the next try must find no less room than this one
        shutil.rmtree(directory / fresh, ignore_errors=True)
        raise
    os.replace(draft, directory / '..data')
    _link(directory, payload, nested)
    for name in os.listdir(directory):  # the version before, and what an interrupted write has left
        if name.startswith('..') and name not in {'..data', fresh}:
            shutil.rmtree(directory / name, ignore_errors=True)
    return True


def _write(path: str, file: File, gid: int | None) -> None:
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
    try:
        fd = os.open(path, flags, 0o600)
    except FileNotFoundError:
        os.makedirs(os.path.dirname(path))
        fd = os.open(path, flags, 0o600)
    try:
        host.write_all(fd, file.content)
        if file.uid is not None or gid is not None:
            os.chown(fd, -1 if file.uid is None else file.uid, -1 if gid is None else gid)
        os.fchmod(fd, file.mode)
    finally:
        os.close(fd)


def _make_root(directory: Path, mode: int, gid: int | None) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    if gid is not None:
        os.chown(directory, -1, gid)
        mode |= stat.S_ISGID
    directory.chmod(mode)


def make_mount_points(directory: Path, nested: Collection[str]) -> None:
    """Create the directories of a volume on which other volumes are mounted. Raises OSError."""
    for point in nested:
        for path in _prefixes(point):
            # A file is in the way if an ephemeral container has added the mount point. Only its start should fail.
            with contextlib.suppress(FileExistsError, NotADirectoryError):
                os.mkdir(directory / path, 0o755)


def _link(directory: Path, payload: Payload, nested: Collection[str]) -> None:
    """Make the visible names match the payload. A mount point stays, because its deletion would end the mount."""
    wanted = {PurePosixPath(name).parts[0] for name in payload}
    present = {name for name in os.listdir(directory) if not name.startswith('..')}
    for name in present - wanted:
        if name not in nested and presence.is_symlink(directory / name):
            os.unlink(directory / name)
    for name in wanted - present:
        os.symlink(f'..data/{name}', directory / name)


def _prefixes(path: str) -> list[str]:
    """The paths of the directories above a relative path, outermost first, and then the path itself."""
    return list(itertools.accumulate(PurePosixPath(path).parts, '{}/{}'.format))


def _bare(payload: Payload) -> dict[str, tuple[bytes, int]]:
    return {name: (file.content, file.mode) for name, file in payload.items()}


def _current(directory: Path) -> dict[str, tuple[bytes, int]]:
    data = directory / os.readlink(directory / '..data')  # `resolve` would leave the sandbox's mount namespace
    found = {}
    for base, _, files in os.walk(data):
        for name in files:
            file = Path(base) / name
            found[str(file.relative_to(data))] = (host.read_file(str(file)), file.stat().st_mode & 0o7777)
    return found
