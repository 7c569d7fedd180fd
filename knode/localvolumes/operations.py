"""The operations on a store's volumes. Each blocks, raises OSError, and can be repeated after a crash.

A volume's home is `<store>/<name>`. Containers see only `data` in it, which appears and disappears by a rename. The
home carries the quota, and a lock against other agents of the store.

Irreversible: drafts, early copies and scratch copies are removed under the lock of the home or of `.scratch`. They are
only copies.
"""

import contextlib
import errno
import os
import stat
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from kcore import filelocks, presence
from knode.images.layers.overlay import sync_file_system
from knode.images.layers.tree import remove
from knode.localvolumes import ahead, archive, noted, quota, roots, trees
from knode.node.linux import inheritance, kernel
from knode.node.linux.userns import UserIdMode
from knode.runtime.shim.contract import UNOWNED_XATTR
from knode.runtime.tracer.filesystem import stored

DATA_FOLDER = 'data'
DRAFT = 'draft'
AHEAD = 'ahead'
COPY_ATTEMPTS = 3
"""How often a copy is made while its source keeps changing. The last copy is kept, and reported as torn."""
SCRATCH = '.scratch'
"""The directory of a store for copies that are being sent or received."""
FREE_SHARE_MIN = 0.2
"""The share of the disk that a backup's copy must leave free.
With less, the node would soon remove images and evict pods."""
PATH_CHARS_SHOWN = 300
Status = dict[str, Any]
Source = str | roots.Selection
"""What an export reads: the home of a volume, or the hand-made volumes in the nodes' root directories."""
_WITH_OWNERS = frozenset(('create', 'export', 'export_copy', 'unpack', 'unpack_roots', 'replace', 'give_to_group'))
"""The operations that need the node's kind of user ids, because a traced node has notes in place of owners."""


def perform_all(calls: Sequence[Sequence[object]], ids: UserIdMode | None = None) -> list[Status]:
    """Call functions of this module, each given by its name and its arguments. A failure becomes `{'error': text}`."""
    results = []
    for name, *arguments in calls:
        keywords = {'ids': ids} if name in _WITH_OWNERS else {}
        try:
            results.append(globals()[str(name)](*arguments, **keywords))
        except OSError as e:
            path = os.fsencode(e.filename or str(arguments[0])).decode(errors='replace')[:PATH_CHARS_SHOWN]
            results.append({'error': f'{path}: {e.strerror}'})
    return results


def create(home: str, size: int, source: str, agent: int | None = None, *, ids: UserIdMode | None = None) -> Status:
    """Create a volume: as a copy of the volume at `source`, or empty if there is no source.

    agent:  the socket on which `knode.localvolumes.cloning` pauses the source's pods; None if it has no pods.
    """
    with contextlib.suppress(FileExistsError):
        os.mkdir(home, 0o700)
    inheritance.pass_nothing_on(home)
    data = f'{home}/{DATA_FOLDER}'
    draft = f'{home}/{DRAFT}'
    torn = False
    with filelocks.locked(home, os.O_RDONLY) as fd:
        if not _exists(data):
            remove(draft)
            quota.start_project(fd)
            if source:
                torn = _copy(source, home, agent)
                sync_file_system(fd)
            else:
                os.mkdir(draft)
                os.chmod(draft, 0o777)  # noqa: S103 — for containers of any user; the home keeps other users out
                if ids and ids.has_notes:
                    stored.give_to_root(draft)
            os.rename(draft, data)
        os.fsync(fd)
    with trees.opened(os.path.dirname(home)) as store:
        os.fsync(store)
    return resize(home, size) | ({'torn': True} if torn else {})


def _copy(source: str, home: str, agent: int | None) -> bool:
    """Copy a volume to the draft in a home. Returns whether the copy is torn, because the source kept changing."""
    data = f'{source}/{DATA_FOLDER}'
    draft = f'{home}/{DRAFT}'
    store = os.path.dirname(source)
    remove(f'{home}/{AHEAD}')  # its files were not synced before a crash
    with filelocks.locked(source, os.O_RDONLY, shared=True):
        # A copy that cannot fit would fill the disk of running pods at each retry.
        disk = os.statvfs(store)
        if not trees.has_reflinks(store) and trees.used_bytes(data) > disk.f_bavail * disk.f_frsize:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), store)
        try:
            early = ahead.EarlyCopies(f'{home}/{AHEAD}')
            if agent is not None and ahead.is_useful(home):
                early.fill(data)
            for _ in range(COPY_ATTEMPTS):
                remove(draft)
                with _pods_paused(agent):
                    before = trees.fingerprint(data)
                    trees.copy_tree(data, draft, early.copy_content)
                    if trees.fingerprint(data) == before:
                        return False
        except OSError:
            remove(draft)
            raise
        finally:
            remove(f'{home}/{AHEAD}')
    return True


@contextlib.contextmanager
def _pods_paused(agent: int | None) -> Iterator[None]:
    """Have the agent at this socket, if there is one, pause pods during the block."""
    if agent is None:
        yield
        return
    os.write(agent, b'.')
    os.read(agent, 1)
    try:
        yield
    finally:
        os.write(agent, b'.')


def find_in_roots(directory: str, folders: Sequence[str], paths: Sequence[str]) -> Status:
    return roots.find(directory, folders, paths)


def graft(source: str, folder: str, places: Sequence[str], aside: str) -> Status:
    """Do `roots.graft`, and write the result to the disk."""
    status = roots.graft(source, folder, places, aside)
    with trees.opened(folder) as fd:
        sync_file_system(fd)
    return status


def _tree_of(source: Source) -> tuple[str, trees.Only]:
    return (f'{source}/{DATA_FOLDER}', None) if isinstance(source, str) else (source.directory, source.only)


def _reading(source: Source) -> contextlib.AbstractContextManager[object]:
    """Keep other agents from replacing a volume of the store during the block."""
    return filelocks.locked(source, os.O_RDONLY, shared=True) if isinstance(source, str) else contextlib.nullcontext()


def _own_scratch(source: Source, scratch: str) -> str:
    return f'{scratch}/{os.path.basename(source) if isinstance(source, str) else roots.NAME}'


def fingerprint(source: Source) -> Status:
    return {'fingerprint': trees.fingerprint(*_tree_of(source))}


def copy_ahead(source: Source, scratch: str) -> Status:
    """Do as much of `copy_aside` as is possible while the volume's pods run."""
    own = _own_scratch(source, scratch)
    if ahead.is_useful(scratch) and _is_beside(source, scratch):
        with _reading(source), _within_free_space(source, own):
            ahead.EarlyCopies(f'{own}/{AHEAD}').fill(*_tree_of(source))
    return {}


def copy_aside(source: Source, scratch: str, before: int | None) -> Status:
    """Copy a volume into a scratch directory. The copy is torn if the volume no longer has the fingerprint `before`."""
    own = _own_scratch(source, scratch)
    draft = f'{own}/{DRAFT}'
    data, only = _tree_of(source)
    remove(draft)
    with _reading(source), _within_free_space(source, own):
        trees.copy_tree(data, draft, ahead.EarlyCopies(f'{own}/{AHEAD}').copy_content, only)
        return {'path': draft, 'torn': trees.fingerprint(data, only) != before}


def _is_beside(source: Source, directory: str) -> bool:
    """Whether a volume is on the file system of a directory of the store."""
    return isinstance(source, str) or os.stat(source.directory).st_dev == os.stat(directory).st_dev


@contextlib.contextmanager
def _within_free_space(source: Source, own: str) -> Iterator[None]:
    """Refuse a copy of a volume into the directory `own` if it would fill the disk, and remove a copy that fails."""
    os.makedirs(own, 0o700, exist_ok=True)
    inheritance.pass_nothing_on(own)
    try:
        disk = os.statvfs(own)
        room = (disk.f_bavail - disk.f_blocks * FREE_SHARE_MIN) * disk.f_frsize + trees.used_bytes(own)
        takes_space = not (trees.has_reflinks(own) and _is_beside(source, own))
        if takes_space and trees.used_bytes(*_tree_of(source)) >= room:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), own)
        yield
    except OSError:
        remove(own)
        raise


def export_copy(path: str, fd: int, *, ids: UserIdMode | None = None) -> Status:
    """Write the archive of a copy that `copy_aside` has made."""
    with os.fdopen(fd, 'wb') as out:
        archive.pack(path, out, noted.Reader(path, ids).attributes_of)
    return {}


def export(source: Source, before: int | None, fd: int, *, ids: UserIdMode | None = None) -> Status:
    """Write a volume's archive. It is torn if the volume changes meanwhile, or has lost the fingerprint `before`."""
    data, only = _tree_of(source)
    with _reading(source), os.fdopen(fd, 'wb') as out:
        if before is None:
            before = trees.fingerprint(data, only)
        archive.pack(data, out, noted.Reader(data, ids).attributes_of, walk=partial(trees.walk, only=only))
        return {'torn': trees.fingerprint(data, only) != before}


def unpack(home: str, size: int, fd: int, *, ids: UserIdMode | None = None) -> Status:
    """Create a volume's home directory from an archive."""
    os.mkdir(home, 0o700)
    inheritance.pass_nothing_on(home)
    with trees.opened(home) as directory, os.fdopen(fd, 'rb') as source:
        quota.start_project(directory)
        disowned = archive.unpack(source, f'{home}/{DATA_FOLDER}', noted.Writer(ids).set_attributes)
        quota.limit(directory, size)
        sync_file_system(directory)
    return {'disowned': disowned}


def unpack_roots(tree: str, fd: int, *, ids: UserIdMode | None = None) -> Status:
    """Create a tree of `roots` from an archive."""
    with os.fdopen(fd, 'rb') as source:
        return {'disowned': archive.unpack(source, tree, noted.Writer(ids).set_attributes)}


def replace(home: str, size: int, aside: str, fd: int, *, ids: UserIdMode | None = None) -> Status:
    """Give a volume the data of an archive, once that has arrived whole."""
    with _scratch(os.path.dirname(home)) as scratch:
        new = f'{scratch}/{DRAFT}'
        return unpack(new, size, fd, ids=ids) | put_in_place(new, home, aside)


def put_in_place(new: str, home: str, aside: str) -> Status:
    """Rename the directory `new` to a volume's home directory. An existing home is renamed to `aside`."""
    kept = os.path.lexists(home)
    if kept:
        os.makedirs(os.path.dirname(aside), 0o700, exist_ok=True)
        with filelocks.locked(home, os.O_RDONLY):
            os.rename(home, aside)
    os.rename(new, home)
    with trees.opened(home) as fd:
        sync_file_system(fd)
    return {'kept': aside if kept else ''}


def sweep(store: str) -> Status:
    """Remove the copies of transfers that were killed, unless a transfer runs."""
    with contextlib.suppress(BlockingIOError), filelocks.locked(f'{store}/{SCRATCH}', os.O_RDONLY, wait=False) as fd:
        for name in os.listdir(fd):
            remove(f'{store}/{SCRATCH}/{name}')
    return {}


@contextlib.contextmanager
def _scratch(store: str) -> Iterator[str]:
    os.makedirs(f'{store}/{SCRATCH}', 0o700, exist_ok=True)
    sweep(store)
    with filelocks.locked(f'{store}/{SCRATCH}', os.O_RDONLY, shared=True):
        own = tempfile.mkdtemp(dir=f'{store}/{SCRATCH}')
        try:
            yield own
        finally:
            remove(own)


def resize(home: str, size: int) -> Status:
    with trees.opened(home) as fd:
        quota.limit(fd, size)
    return {'path': f'{home}/{DATA_FOLDER}', 'size': size} | measure(home)


def measure(home: str) -> Status:
    with trees.opened(home) as fd:
        counted = quota.used_bytes(fd)
    return {
        'used': trees.used_bytes(f'{home}/{DATA_FOLDER}') if counted is None else counted,
        'enforced': counted is not None,
    }


def delete(home: str) -> Status:
    if _exists(home):
        with filelocks.locked(home, os.O_RDONLY) as fd:
            quota.limit(fd, 0)
            with contextlib.suppress(OSError):  # repeated, or the disk is too full even for this
                os.rename(f'{home}/{DATA_FOLDER}', f'{home}/{DRAFT}')
            remove(home)
    return {}


def recycle(path: str, keep: list[str]) -> Status:
    """Empty a directory, unless it contains one of `keep`."""
    if not _exists(path):
        return {}
    for kept in map(os.path.realpath, keep):
        if any(presence.exists(above) and above.samefile(path) for above in (Path(kept), *Path(kept).parents)):
            raise OSError(errno.EPERM, f'it contains {kept}, which is never recycled', os.path.realpath(path))
    for entry in trees.walk(f'{path}/.'):
        for name in os.listdir(entry.pinned) if entry.is_directory else ():
            try:
                os.unlink(name, dir_fd=entry.fd)
            except IsADirectoryError:
                os.rmdir(name, dir_fd=entry.fd)
    return {}


def give_to_group(path: str, gid: int, always: bool, *, ids: UserIdMode | None = None) -> Status:
    """Apply `fsGroup`. A group outside the user namespace is replaced by the agent's, which such a pod also gets."""
    if ids and ids.has_notes:
        noted.give_to_group(f'{path}/.', gid, always=always)
        return {}
    with trees.opened('/proc/self/gid_map') as fd:
        ranges = [map(int, line.split()) for line in os.read(fd, 1 << 16).splitlines()]
    mapped = os.geteuid() == 0 and any(first <= gid < first + count for first, _, count in ranges)
    trees.give_to_group(f'{path}/.', gid if mapped else os.getegid(), always=always)
    return {}


def give_to_root(path: str) -> Status:
    """Make root the owner of a whole tree, before the node changes to one user id."""
    for entry in _all_of(path):
        if entry.stat.st_uid or entry.stat.st_gid:
            os.chown(entry.pinned, 0, 0)
    return {}


def mark_unowned(path: str, mark: str = UNOWNED_XATTR) -> Status:
    """Give a tree the owners of its notes, and mark the rest of it for `knode.runtime.shim.adoption`."""
    if _exists(path):
        noted.make_real(os.path.realpath(path), mark)
    return {}


def _all_of(path: str) -> Iterator[trees.Entry]:
    return trees.walk(os.path.realpath(path)) if _exists(path) else iter(())


def _exists(path: str) -> bool:
    """Whether a path exists. Unlike `os.path.exists`, it raises OSError if that is unknown."""
    with contextlib.suppress(FileNotFoundError):
        os.stat(path)
        return True
    return False


def discard(path: str) -> Status:
    remove(path)
    return {}


def read_file(root: int, path: str, size: int) -> Status:
    """The first bytes of a regular file, in hexadecimal. The directory `root` stands for `/` in its path and links."""
    found = kernel.open_path(root, path, kernel.RESOLVE_IN_ROOT)
    if found < 0:
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
    try:
        if not stat.S_ISREG(os.fstat(found).st_mode):
            raise OSError(errno.EINVAL, 'not a regular file', path)
        fd = os.open(f'/proc/self/fd/{found}', os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)  # a lease would block it
    finally:
        os.close(found)
    try:
        return {'data': os.read(fd, size).hex()}
    finally:
        os.close(fd)
