"""The calls that create, remove and move names. The tracer makes them itself, so that no two of them overlap.

Source: the manual pages of the calls. The order of the checks is the kernel's, so that errors are the same.
"""

import errno
import os
import stat
from typing import NamedTuple

from kcore.tracing import system
from kcore.tracing.answers import Answer
from kcore.tracing.system import AT_EMPTY_PATH, AT_FDCWD, AT_SYMLINK_NOFOLLOW, FILE_TYPE_MASK, failure
from knode.runtime.tracer.files import rights
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.layers import disk_mode
from knode.runtime.tracer.filesystem.nodes import Nameless, Node, Tree
from knode.runtime.tracer.filesystem.stored import is_special
from knode.runtime.tracer.threads import PodThread

_AT_REMOVEDIR = 0x200
_AT_SYMLINK_FOLLOW = 0x400
_RENAME_NOREPLACE = 1
_RENAME_EXCHANGE = 2
_NO_ENTRY = {b'': errno.EBUSY, b'.': errno.EINVAL, b'..': errno.ENOTEMPTY}
"""Ends of a path that name no entry of a directory, with the error of rmdir."""


class _Name(NamedTuple):
    node: Node
    last: bytes
    has_slash: bool

    @property
    def directory(self) -> Node:
        return self.node if self.last in _NO_ENTRY else self.node.parent


def _name(t: PodThread, at: int) -> _Name:
    path = t.text(at)
    bare = path.rstrip(b'/')
    directory = t.directory(at) if t.call.endswith(('at', 'at2')) else AT_FDCWD
    return _Name(t.view.find(t, directory, bare or path, False), bare.rpartition(b'/')[2], bare != path)


def _free(t: PodThread, at: int, *, directory: bool = False) -> Node:
    """The missing file that a call is to create."""
    node, _, has_slash = _name(t, at)
    if node.kind:
        raise failure(errno.EEXIST)
    if has_slash and not directory:
        raise failure(errno.ENOENT)
    node.parent.tree.check_writable(node.parent)
    return node


def _mkdir(t: PodThread, at: int) -> int:
    node = _free(t, at, directory=True)
    rights.check_entry(t, node)
    mode = rights.new_mode(t, node.parent, t.arguments[at + 1] & 0o1777)
    os.mkdir(pinned.entry(node), disk_mode(stat.S_IFDIR | mode))
    rights.created(t, node, mode)
    return 0


def _mknod(t: PodThread, at: int) -> int:
    node = _free(t, at)
    rights.check_entry(t, node)
    kind = t.arguments[at + 1] & FILE_TYPE_MASK
    if kind in {stat.S_IFCHR, stat.S_IFBLK}:
        t.container.report('mknod')
        return -errno.EPERM
    mode = rights.new_mode(t, node.parent, t.arguments[at + 1])
    os.mknod(pinned.entry(node), kind | disk_mode(mode))
    rights.created(t, node, mode)
    return 0


def _symlink(t: PodThread, at: int) -> int:
    node = _free(t, at)
    rights.check_entry(t, node)
    os.symlink(t.text(0), pinned.entry(node))
    rights.created(t, node, 0o777)
    return 0


def _link(t: PodThread, source_at: int, target_at: int, flags: int) -> int:
    if flags & ~(_AT_SYMLINK_FOLLOW | AT_EMPTY_PATH):
        return -errno.EINVAL
    source = t.existing(source_at, flags if flags & _AT_SYMLINK_FOLLOW else flags | AT_SYMLINK_NOFOLLOW)
    target = _free(t, target_at)
    unnamed = isinstance(source.tree, Nameless)
    if unnamed and source.tree.read_only:
        return -errno.ENOENT
    if source.tree is not target.tree and not unnamed:
        return -errno.EXDEV
    if not _may_link(t, source):
        return -errno.EPERM
    rights.check_entry(t, target)
    if source.kind == stat.S_IFDIR:
        return -errno.EPERM
    source.tree.check_writable(source)
    note = rights.note_of(t, source)
    existing = pinned.found(source) if unnamed else pinned.entry(source)
    system.call('linkat', AT_FDCWD, existing, AT_FDCWD, pinned.entry(target), _AT_SYMLINK_FOLLOW if unnamed else 0)
    target.kind = source.kind
    target.tree.added(target, target.status())
    if unnamed or is_special(source.kind):
        rights.set_note(t, target, note)
    return 0


def _may_link(t: PodThread, source: Node) -> bool:
    """Whether the thread may give a file another name, with `fs.protected_hardlinks` as distributions set it."""
    if rights.owns(t, source):
        return True
    mode = rights.note_of(t, source).mode
    if source.kind != stat.S_IFREG or mode & stat.S_ISUID or mode & rights.SETS_GROUP == rights.SETS_GROUP:
        return False
    try:
        rights.check(t, source, os.R_OK | os.W_OK)
    except PermissionError:
        return False
    return True


def _remove(t: PodThread, at: int, flags: int) -> int:
    if flags & ~_AT_REMOVEDIR:
        return -errno.EINVAL
    node, last, has_slash = _name(t, at)
    if last in _NO_ENTRY:
        return -_NO_ENTRY[last] if flags else -errno.EISDIR
    node.parent.tree.check_writable(node.parent)
    if not node.kind:
        return -errno.ENOENT
    if flags or not has_slash:
        rights.check_entry(t, node)
    if node.kind == stat.S_IFDIR and not flags:
        return -errno.EISDIR
    if node.kind != stat.S_IFDIR and (flags or has_slash):
        return -errno.ENOTDIR
    if node.is_mount:
        return -errno.EBUSY
    found = None if node.shared else node.status()
    node.tree.remove(node, node.host if node.shared else pinned.entry(node))
    _drop_name(node.tree, node.host, found)
    return 0


def _drop_name(tree: Tree, host: bytes, removed: os.stat_result | None) -> None:
    if removed:
        tree.drop_name(host, removed, is_last=removed.st_nlink == 1 or stat.S_ISDIR(removed.st_mode))


def _rename(t: PodThread, source_at: int, target_at: int, flags: int) -> int:
    if flags not in {0, _RENAME_NOREPLACE, _RENAME_EXCHANGE}:
        return -errno.EINVAL
    old = _name(t, source_at)
    new = _name(t, target_at)
    _check_names(old, new, flags)
    source = old.node
    target = new.node
    exchange = flags == _RENAME_EXCHANGE
    if target.kind and os.path.samestat(source.status(), target.status()):
        return 0
    rights.check_entry(t, source)
    rights.check_entry(t, target)
    if target.kind and not exchange and (source.kind == stat.S_IFDIR) != (target.kind == stat.S_IFDIR):
        return -errno.ENOTDIR if source.kind == stat.S_IFDIR else -errno.EISDIR
    for moving in (source, target) if exchange else (source,):
        if moving.kind == stat.S_IFDIR and not moving.is_mount and source.parent.host != target.parent.host:
            rights.check(t, moving, os.W_OK)  # its entry `..` changes
    if source.is_mount or target.is_mount:
        return -errno.EBUSY
    _move(t, source, target, flags)
    return 0


def _move(t: PodThread, source: Node, target: Node, flags: int) -> None:
    """Rename a file, and let its note follow."""
    exchange = flags == _RENAME_EXCHANGE
    tree = source.tree
    tree.check_move(source, target, exchange=exchange)
    tree.own(source)
    if target.shared and not exchange:
        tree.remove(target, target.host)
    replaced = target.status() if target.kind and not exchange else None
    old = source.host
    new = tree.own(target)
    moves = [(source, new), (target, old)] if exchange else [(source, new)]
    # In a volume, the note of a special file is tied to its name.
    tied = [(node.host, to, node.status(), rights.note_of(t, node)) for node, to in moves if is_special(node.kind)]
    system.call('renameat2', AT_FDCWD, pinned.entry(source), AT_FDCWD, pinned.entry(target), flags)
    tree.moved(source, target, exchange=exchange)
    _drop_name(tree, new, replaced)
    for before, _, found, _ in tied:
        tree.drop_name(before, found, is_last=False)
    for _, after, found, note in tied:
        tree.set_note(after, found, note)


def _check_names(old: _Name, new: _Name, flags: int) -> None:
    source = old.node
    target = new.node
    if old.directory.tree is not new.directory.tree:
        raise failure(errno.EXDEV)
    if old.last in _NO_ENTRY or new.last in _NO_ENTRY:
        raise failure(errno.EEXIST if flags == _RENAME_NOREPLACE and old.last not in _NO_ENTRY else errno.EBUSY)
    source.parent.tree.check_writable(source.parent)
    if not source.kind or (flags == _RENAME_EXCHANGE and not target.kind):
        raise failure(errno.ENOENT)
    if flags == _RENAME_NOREPLACE and target.kind:
        raise failure(errno.EEXIST)
    for name, node in (old, source), (new, target if flags == _RENAME_EXCHANGE else source):
        if name.has_slash and node.kind != stat.S_IFDIR:
            raise failure(errno.ENOTDIR)
    if source.kind == stat.S_IFDIR and target.path.startswith(source.path + b'/'):
        raise failure(errno.EINVAL)
    if target.kind == stat.S_IFDIR and source.path.startswith(target.path + b'/'):
        raise failure(errno.EINVAL if flags == _RENAME_EXCHANGE else errno.ENOTEMPTY)


def mkdir(t: PodThread) -> Answer:
    return _mkdir(t, at=0)


def mkdirat(t: PodThread) -> Answer:
    return _mkdir(t, at=1)


def mknod(t: PodThread) -> Answer:
    return _mknod(t, at=0)


def mknodat(t: PodThread) -> Answer:
    return _mknod(t, at=1)


def symlink(t: PodThread) -> Answer:
    return _symlink(t, at=1)


def symlinkat(t: PodThread) -> Answer:
    return _symlink(t, at=2)


def link(t: PodThread) -> Answer:
    return _link(t, source_at=0, target_at=1, flags=0)


def linkat(t: PodThread) -> Answer:
    return _link(t, source_at=1, target_at=3, flags=t.integer(4))


def unlink(t: PodThread) -> Answer:
    return _remove(t, at=0, flags=0)


def rmdir(t: PodThread) -> Answer:
    return _remove(t, at=0, flags=_AT_REMOVEDIR)


def unlinkat(t: PodThread) -> Answer:
    return _remove(t, at=1, flags=t.integer(2))


def rename(t: PodThread) -> Answer:
    return _rename(t, source_at=0, target_at=1, flags=0)


def renameat(t: PodThread) -> Answer:
    return _rename(t, source_at=1, target_at=3, flags=0)


def renameat2(t: PodThread) -> Answer:
    return _rename(t, source_at=1, target_at=3, flags=t.integer(4))
