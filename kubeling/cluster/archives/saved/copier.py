"""Packs directory trees into parts of a saved cluster's file, or unpacks them.

`trees` runs this as root of a user namespace like the containers', where their files have the owners that they see.
"""

import ctypes
import errno
import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal

from knode.images.door.layers import sync_file_system
from knode.images.door.marks import (
    OPAQUE_XATTR,
    OVERLAY_XATTRS,
    OWNER,
    UNOWNED_FOR_ROOT,
    UNOWNED_XATTR,
    checksum,
    write_notes,
)
from knode.localvolumes import archive, noted, quota, trees
from knode.node.linux import userns
from kubeling.cluster.archives.saved import parts
from kubeling.cluster.archives.saved.plain_layers import PlainReader, PlainWriter

SYNC_FILE_RANGE_WRITE = 2
LARGE_BYTES = 1 << 18
KEPT = ('user.', 'security.capability', 'system.posix_acl_')
"""The extended attributes that are saved. Others, such as `trusted.*` and SELinux labels, belong to the machine."""
OPAQUE = (OPAQUE_XATTR, b'y')
"""The only attribute of overlayfs that a layer needs: its directory hides those of the layers below."""

_libc = ctypes.CDLL(None)


@dataclass(frozen=True, slots=True)
class Job:
    """A directory tree to pack or to unpack."""

    what: str
    """The tree's name in messages."""
    kind: Literal['volume', 'layer', 'files']
    """What the tree holds.

    A tree of the kind `files` has only directories and regular files, whose attributes do not matter.
    """
    tree: Path
    checksum: int | None = None
    """The checksum that a layer must have to be packed."""
    part: parts.Part | None = None
    size: int | None = 0
    """The capacity of a volume that is unpacked; None for hand-made ones, which have no quota."""
    only: trees.Only = None
    """What to pack of a tree with volumes."""


class TreeCopier:
    """Moves trees into and out of the open file `fd`, and translates their owners for one kind of user ids."""

    def __init__(self, fd: int, ids: userns.UserIdMode, *, durable: bool) -> None:
        self._fd = fd
        self._durable = durable
        self._ids = ids
        self._is_traced = ids is userns.UserIdMode.TRACED
        self._one_id = ids is userns.UserIdMode.SINGLE or self._is_traced or os.geteuid() != 0
        self._unowned = UNOWNED_FOR_ROOT if userns.has_all_ids() else UNOWNED_XATTR

    def pack(self, jobs: Sequence[Job]) -> dict[str, Any]:
        """Append the trees to the file. `changed` names each tree that was written to while any was packed."""
        before = [trees.fingerprint(str(job.tree), job.only) for job in jobs]
        packed = [self._pack(str(job.tree), job.kind, job.checksum, job.only) for job in jobs]
        after = [trees.fingerprint(str(job.tree), job.only) for job in jobs]
        changed = [job.what for job, old, new in zip(jobs, before, after, strict=True) if old != new]
        return {'parts': packed, 'changed': changed}

    def _pack(self, tree: str, kind: str, expected: int | None, only: trees.Only) -> parts.Part:
        walk = partial(trees.walk, only=only)
        if expected is not None:
            os.chdir(os.path.dirname(tree))
            if checksum(os.path.basename(tree)) != expected:
                raise OSError(errno.EBADMSG, 'the files are damaged; pull or load the image again', tree)
        if kind == 'layer' and self._is_traced:
            return self._pack_plain_layer(tree)
        if kind == 'volume' and self._ids.has_notes:
            return self._pack_noted_volume(tree, only)
        read = noted.Reader(tree, self._ids).attributes_of if kind == 'volume' else trees.attributes_of

        def attributes_of(entry: trees.Entry) -> trees.Attributes:
            found = read(entry)
            if self._one_id or not found.uid:  # any user may write the note, but only on own files
                uid, gid = _noted(found) or (0, 0 if self._one_id else found.gid)
                found = found._replace(uid=uid, gid=gid)
            unowned = kind == 'volume' and entry.is_directory and (self._one_id or self._unowned in found.extended)
            return found._replace(extended=_kept(found, kind) | ({UNOWNED_XATTR: b''} if unowned else {}))

        return parts.write(
            self._fd, lambda out: archive.pack(tree, out, attributes_of, whiteouts=kind == 'layer', walk=walk)
        )

    def _pack_noted_volume(self, tree: str, only: trees.Only) -> parts.Part:
        reader = noted.Reader(tree, self._ids)

        def attributes_of(entry: trees.Entry) -> trees.Attributes:
            found = reader.attributes_of(entry)
            unowned = {UNOWNED_XATTR: b''} if entry.path in reader.unowned else {}
            if not noted.has_owner(found):  # it may have come from a saved cluster while the node had one id
                uid, gid = _noted(found) or (0, found.gid)
                found = found._replace(uid=uid, gid=gid)
            return found._replace(extended=_kept(found, 'volume') | unowned)

        return parts.write(
            self._fd, lambda out: archive.pack(tree, out, attributes_of, walk=partial(trees.walk, only=only))
        )

    def _pack_plain_layer(self, tree: str) -> parts.Part:
        reader = PlainReader(tree)

        def attributes_of(entry: trees.Entry) -> trees.Attributes:
            found = reader.attributes_of(entry)
            return found._replace(extended=_kept(found, 'layer'))

        return parts.write(
            self._fd, lambda out: archive.pack(tree, out, attributes_of, whiteouts=True, walk=reader.walk)
        )

    def unpack(self, jobs: Sequence[Job]) -> None:
        """Create the trees. The directory above each must exist."""
        for job in jobs:
            assert job.part is not None
            with trees.opened(str(job.tree.parent)) as home:
                if job.kind == 'volume' and job.size is not None:
                    quota.start_project(home)
                try:
                    self._unpack(str(job.tree), job.kind, job.part)
                except OSError as e:
                    if e.errno in {errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.EROFS}:
                        raise OSError(e.errno, e.strerror, str(job.tree)) from e
                    why = e.__cause__ if e.errno == errno.EBADMSG else f'{e.filename}: {e.strerror}'
                    raise parts.Damaged(f'{job.what}: {why}') from e
                if job.kind == 'volume' and job.size is not None:
                    quota.limit(home, job.size)

    def _unpack(self, tree: str, kind: str, part: parts.Part) -> None:
        if kind == 'layer' and self._is_traced:
            self._unpack_plain_layer(tree, part)
            return
        writer = noted.Writer(self._ids if kind == 'volume' else None)

        def set_attributes(new: str, wanted: trees.Attributes) -> bool:
            if kind == 'files' and not (stat.S_ISREG(wanted.mode) or stat.S_ISDIR(wanted.mode)):
                raise ValueError('it has a link or a pipe')
            if self._durable and stat.S_ISREG(wanted.mode):
                _begin_to_sync(new)
            if kind == 'files':
                return True
            extended = _kept(wanted, kind)
            if self._is_traced or (kind == 'volume' and self._ids.has_notes):
                return writer.set_attributes(new, wanted._replace(extended=extended))
            owner = b'%d:%d' % (wanted.uid, wanted.gid)
            if kind == 'volume' and UNOWNED_XATTR in wanted.extended and not self._one_id:
                extended[self._unowned] = b''
            if self._one_id:
                extended |= {OWNER: owner} if wanted.uid or wanted.gid else {}
                wanted = wanted._replace(uid=-1, gid=-1)
            if not writer.set_attributes(new, wanted._replace(extended=extended)):
                with suppress(OSError):  # a link or a pipe has no attributes
                    os.setxattr(new, OWNER, owner, follow_symlinks=False)
            return True

        with parts.reading(self._fd, part) as content:
            make_whiteout = _make_whiteout if kind == 'layer' else None
            archive.unpack(content, tree, set_attributes, make_whiteout=make_whiteout, room=part.room)

    def _unpack_plain_layer(self, tree: str, part: parts.Part) -> None:
        writer = PlainWriter()

        def set_attributes(new: str, wanted: trees.Attributes) -> bool:
            writer.set_attributes(new, wanted._replace(extended=_kept(wanted, 'layer')))
            return True

        with parts.reading(self._fd, part) as content:
            archive.unpack(
                content, tree, set_attributes, make_whiteout=writer.make_whiteout, announce=writer.note, room=part.room
            )
        write_notes(tree, writer.notes)


def _make_whiteout(path: str) -> None:
    os.mknod(path, stat.S_IFCHR)


def _begin_to_sync(path: str) -> None:
    """Let the disk write a large file while the next ones are unpacked, so that the final sync finds little to do."""
    if os.lstat(path).st_size >= LARGE_BYTES:
        with trees.opened(path) as fd:
            _libc.sync_file_range(fd, ctypes.c_int64(0), ctypes.c_int64(0), SYNC_FILE_RANGE_WRITE)


def _noted(found: trees.Attributes) -> tuple[int, int] | None:
    """The intended uid and gid in a file's extended attributes; None if they are missing or invalid."""
    uid, _, gid = found.extended.get(OWNER, b'')[:24].partition(b':')
    is_valid = uid.isdigit() and gid.isdigit() and max(int(uid), int(gid)) < (1 << 32) - 1
    return (int(uid), int(gid)) if is_valid else None


def _kept(attributes: trees.Attributes, kind: str) -> dict[str, bytes]:
    kept = {k: v for k, v in attributes.extended.items() if k.startswith(KEPT) and k not in {OWNER, UNOWNED_XATTR}}
    if kind != 'layer':
        return kept
    return {k: v for k, v in kept.items() if not k.startswith(OVERLAY_XATTRS) or (k, v) == OPAQUE}


def pack(fd: int, jobs: Sequence[Job], ids: userns.UserIdMode) -> dict[str, Any]:
    """Append trees to a file. Returns their `parts`, and the names of the trees that `changed` meanwhile."""
    return TreeCopier(fd, ids, durable=False).pack(jobs)


def unpack(fd: int, jobs: Sequence[Job], ids: userns.UserIdMode, synced: Sequence[Path]) -> None:
    """Create trees from a file, and sync the file systems of the directories `synced`. Raises Damaged, OSError."""
    TreeCopier(fd, ids, durable=bool(synced)).unpack(jobs)
    for directory in synced:
        with trees.opened(str(directory)) as opened:
            sync_file_system(opened)
