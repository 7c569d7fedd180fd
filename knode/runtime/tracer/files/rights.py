"""Who owns a file for a traced thread, and what its mode lets the thread do.

`PodThread.check_search` does the same for the directories of a path.
Source: path_resolution(7); inode(7) for the group of a new file and for the sticky bit; capabilities(7).
"""

import errno
import functools
import os
import stat

from kcore.tracing.system import FILE_TYPE_MASK, failure
from knode.runtime.tracer.filesystem import access_lists, layers
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote
from knode.runtime.tracer.filesystem.nodes import Nameless, Node, Tree
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_DAC_OVERRIDE, CAP_FOWNER, CAP_FSETID, FileCapabilities, User

STORED = frozenset((stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK))
"""The types of files that a read-only mount protects."""
SETS_GROUP = stat.S_ISGID | stat.S_IXGRP
"""A program runs with its file's group only if it has both of these bits."""

_after_exec = functools.lru_cache(16)(User.after_exec)


def keeper(t: PodThread, node: Node) -> Tree:
    """The mount that has a file's note. An open file without a name stays with the mount that it was in."""
    return t.view.tree_at(node.name) if isinstance(node.tree, Nameless) else node.tree


def note_of(t: PodThread, node: Node) -> OwnerNote:
    """The owner and mode of an existing file. Its ids can be `UNKNOWN_ID`."""
    if isinstance(node.tree, Nameless):
        return keeper(t, node).note(node.host, node.status())
    return node.note or node.read_note()


def set_note(t: PodThread, node: Node, note: OwnerNote) -> None:
    """Change the owner and mode of a file, after `Tree.own`."""
    keeper(t, node).set_note(node.host, node.status(), note)
    node.note = None
    node.searchable = False


def check(t: PodThread, node: Node, wanted: int) -> None:
    """Raise OSError unless the thread has these rights, which are those of access(2)."""
    if wanted & os.X_OK and node.kind != stat.S_IFDIR and not note_of(t, node).mode & 0o111:  # even for root
        raise failure(errno.EACCES)
    if not t.user.effective & CAP_DAC_OVERRIDE:
        t.check_mode(node, node.note or note_of(t, node), wanted)
    if wanted & os.W_OK and node.kind in STORED:
        node.tree.check_writable(node)


def prepare_change(t: PodThread, node: Node, wanted: int, *, content: bool) -> None:
    """Check the rights to a file that the thread opens or truncates, and copy it out of the image. Raises OSError.

    content:  whether its bytes are needed.
    """
    check(t, node, wanted)
    node.tree.own(node, content=content)
    if wanted & os.W_OK and node.kind == stat.S_IFREG and not t.user.effective & CAP_FSETID:
        # The kernel clears the bits at the first write, which the tracer does not see.
        note = note_of(t, node)
        mode = without_set_ids(t, note)
        if mode != note.mode:
            set_note(t, node, note._replace(mode=mode))


def without_set_ids(t: PodThread, note: OwnerNote) -> int:
    """The mode of a file after the thread has changed its content or its owner."""
    if note.mode & stat.S_IXGRP or not may_set_group(t, note.gid):
        return note.mode & ~(stat.S_ISUID | stat.S_ISGID)
    return note.mode & ~stat.S_ISUID


def may_set_group(t: PodThread, gid: int) -> bool:
    """Whether the thread can give the set-group-id bit to a file of this group."""
    return gid == UNKNOWN_ID or t.user.is_in(gid) or bool(t.user.effective & CAP_FSETID) or not t.container.owners


def owns(t: PodThread, node: Node) -> bool:
    """Whether the thread has the rights of a file's owner."""
    return bool(t.user.effective & CAP_FOWNER) or t.is_owner(node, note_of(t, node))


def check_entry(t: PodThread, node: Node) -> None:
    """Raise OSError unless the thread may create or remove this name."""
    directory = node.parent
    directory.tree.check_writable(directory)
    check(t, directory, os.W_OK | os.X_OK)
    if not node.kind or t.user.effective & CAP_FOWNER:
        return
    if note_of(t, directory).mode & stat.S_ISVTX and not (owns(t, node) or owns(t, directory)):
        raise failure(errno.EPERM)


def new_mode(t: PodThread, directory: Node, asked: int) -> int:
    """The mode of a new file. A directory's default access control list takes the place of the umask."""
    inherited = access_lists.inherited_mode(directory)
    mask = t.process.umask if inherited is None else 0o777 & ~inherited
    return asked & 0o7777 & ~mask


def note_new(t: PodThread, directory: Node, host: bytes, found: os.stat_result, mode: int) -> None:
    """Give a file that the thread has created in a directory its owner and mode."""
    above = note_of(t, directory)
    gid = t.user.gid
    if above.mode & stat.S_ISGID:
        gid = gid if above.gid == UNKNOWN_ID else above.gid
        if stat.S_ISDIR(found.st_mode):
            mode |= stat.S_ISGID
        elif mode & SETS_GROUP == SETS_GROUP and not may_set_group(t, gid):
            mode &= ~stat.S_ISGID
    note = OwnerNote(t.user.uid, gid, mode) if t.container.owners else OwnerNote(UNKNOWN_ID, UNKNOWN_ID, mode)
    t.container.notes.forget(found)  # its inode may have been that of a copy
    directory.tree.set_note(host, found, note)


def created(t: PodThread, node: Node, mode: int, found: os.stat_result | None = None) -> None:
    """Record a file that has been created for a missing name."""
    found = found or os.lstat(node.host)
    note_new(t, node.parent, node.host, found, mode)
    node.kind = found.st_mode & FILE_TYPE_MASK
    node.tree.added(node, found)


def user_after_exec(t: PodThread, program: Node) -> User:
    """The thread's user once it runs a program, with the set-id bits and capabilities of that. Raises OSError."""
    if not t.container.owners:
        return _after_exec(t.user, None, None, None)
    uid, gid, mode = note_of(t, program)
    set_uid = uid if mode & stat.S_ISUID and uid != UNKNOWN_ID else None
    set_gid = gid if mode & SETS_GROUP == SETS_GROUP and gid != UNKNOWN_ID else None
    return _after_exec(t.user, set_uid, set_gid, FileCapabilities.parse(program.attribute(layers.CAPABILITY)))
