"""Lets a long-running process load its code from a private copy, so that an installer cannot change it meanwhile.

A cluster imports some modules on first use, and starts Python again for pods and backups. With the installation's
files, it would mix two releases after `pip install`. All clusters of a user and an installation share one copy.
The interpreter and the dependencies are not copied; `kcore.installation` notices if those are gone.

Invariant: a file that has the size and the time which the copy's `SEAL_FILE` lists is intact and on the disk.
Each start checks and repairs all other files, syncs them, and only then writes the seal.

Irreversible: a copy is deleted only under the exclusive lock of its `LOCK_FILE`, so no process runs from it.
"""

import contextlib
import hashlib
import json
import marshal
import os
import select
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import CodeType
from typing import NamedTuple

from kcore import __version__, filelocks, linux, own_code
from kcore.env.disk import RealDisk
from kcore.folders import user_folder

OF_ROOT = Path('/var/lib/kubeling')
"""Not root's home, which is closed to the other users as which its containers run the stand-ins."""
SEAL_FILE = '.kubeling-seal'
QUIET_WAIT_S = 5.0
"""How long a start waits for another without saying so. Making a copy takes about a second."""
POLL_S = 0.02
PYC_HEADER_BYTES = 16


class _Stamp(NamedTuple):
    size: int
    modified_ns: int


def enter() -> None:
    """Load all further modules from the copy of this installation, which is made if needed.

    Call it before importing a module that finds files by its `__file__`. A checkout keeps running its own files.
    So does an installation for which no copy can be made, after a warning.
    """
    source = Path(own_code.root())
    listed = source / f'kubeling-{__version__}.dist-info' / 'top_level.txt'
    if not listed.exists():
        return
    packages = RealDisk().read(listed).decode().split()
    umask = os.umask(0o022)
    try:
        copy = _prepare(source, packages, _folder_of_copies())
    except (OSError, RuntimeError) as e:  # the latter for a user without a home directory
        print(
            f"! Kubeling's code cannot be copied, so stop this before you install another release: {e}. "
            'XDG_DATA_HOME names another place for the copy.',
            file=sys.stderr,
        )
        return
    finally:
        os.umask(umask)
    sys.path.insert(0, str(copy))
    for name, module in list(sys.modules.items()):
        if name.partition('.')[0] in packages and hasattr(module, '__path__'):
            module.__path__ = [str(copy.joinpath(*name.split('.')))]


def _folder_of_copies() -> Path:
    """The folder of this user's copies, to which no other user can write. Raises OSError, RuntimeError."""
    is_root = os.geteuid() == 0 and 'XDG_DATA_HOME' not in os.environ and os.access(OF_ROOT.parent, os.W_OK)
    folder = ((OF_ROOT if is_root else user_folder('XDG_DATA_HOME', '.local/share')) / 'code').resolve()
    nearest = next(path for path in (folder, *folder.parents) if path.exists())
    if nearest.stat().st_uid not in (0, os.geteuid()):  # as when `sudo` has kept the caller's variables
        raise PermissionError(f'{nearest} belongs to another user')
    folder.mkdir(parents=True, exist_ok=True)
    found = folder.stat()
    if found.st_uid != os.geteuid() or found.st_mode & 0o022:
        raise PermissionError(f'other users can write to {folder}')
    return folder


def _prepare(source: Path, packages: Sequence[str], folder: Path) -> Path:
    """Complete the copy of the installation, lock it for this process, and delete the unused ones. Raises OSError."""
    files = dict(_stamps(source, packages))
    digest = hashlib.sha256(repr((source, sorted(files.items()))).encode()).hexdigest()
    copy = folder / f'{__version__}-{digest[:16]}'
    with _turn(folder) as turn:
        try:
            names = [*files, *(_bytecode_of(name) for name in files if name.endswith('.py'))]
            found = _survey(copy, names)
            sealed = _read_seal(copy)
            if found != sealed:
                _repair(copy, source, files, [name for name in names if found[name] != sealed.get(name)])
                if dict(_stamps(source, packages)) != files:
                    sys.exit('error: Kubeling is being installed; repeat this command afterwards')
                seal = json.dumps(_survey(copy, names)).encode()
                linux.sync_file_system(turn)
                RealDisk().replace(copy / SEAL_FILE, seal, sync=False)  # without it, the next start checks all files
            filelocks.lock(os.open(copy / own_code.LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o600), shared=True)
        finally:  # after a failure, this copy is unused too
            _delete_unused(folder)
    return copy


@contextlib.contextmanager
def _turn(folder: Path) -> Iterator[int]:
    """Lock the folder of copies during the block, since three terminals may start at once. Yields the lock's file."""

    def wait(fd: int) -> None:
        for _ in range(round(QUIET_WAIT_S / POLL_S)):
            with contextlib.suppress(BlockingIOError):
                filelocks.lock(fd, wait=False)
                return
            select.select([], [], [], POLL_S)
        print(
            f"Waiting for another command that copies Kubeling's code to {folder}. "
            'If you have suspended one, resume or end it.',
            file=sys.stderr,
            flush=True,
        )
        filelocks.lock(fd)

    fd = os.open(folder / own_code.LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        wait(fd)
        yield fd
    finally:
        os.close(fd)


def _stamps(source: Path, folders: Sequence[str]) -> Iterator[tuple[str, _Stamp]]:
    """Each file below the folders, without bytecode. The stamps tell a file that was edited or installed anew."""
    for folder in folders:
        with os.scandir(f'{source}/{folder}') as entries:
            for entry in entries:
                if not entry.is_dir():
                    found = entry.stat()
                    yield f'{folder}/{entry.name}', _Stamp(found.st_size, found.st_mtime_ns)
                elif entry.name != '__pycache__':
                    yield from _stamps(source, [f'{folder}/{entry.name}'])


def _bytecode_of(name: str) -> str:
    folder, _, file = name.rpartition('/')
    return f'{folder}/__pycache__/{file.removesuffix(".py")}.{sys.implementation.cache_tag}.pyc'


def _survey(copy: Path, names: Sequence[str]) -> dict[str, list[int]]:
    """The size and the time of each of these files of a copy; an empty list for one that is missing."""
    survey: dict[str, list[int]] = {}
    for name in names:
        try:
            found = os.stat(f'{copy}/{name}')
            survey[name] = [found.st_size, found.st_mtime_ns]
        except FileNotFoundError:
            survey[name] = []
    return survey


def _read_seal(copy: Path) -> dict[str, list[int]]:
    """The survey of a copy at its last sync; empty if there was none, or the seal is damaged."""
    try:
        return dict(json.loads(RealDisk().read(copy / SEAL_FILE)))
    except FileNotFoundError, ValueError, TypeError:
        return {}


def _repair(copy: Path, source: Path, files: Mapping[str, _Stamp], doubtful: Sequence[str]) -> None:
    """Copy those of these files that are missing or damaged. Intact ones stay, since a cluster may be loading them.

    The folders of bytecode are made here, since Python would follow the user's umask.
    """
    import shutil  # noqa: PLC0415 — later starts do without it

    for folder in {os.path.dirname(name) for name in doubtful}:
        (copy / folder).mkdir(parents=True, exist_ok=True)
    for name in doubtful:
        target = copy / name
        if name in files:
            if not target.exists() or RealDisk().read(target) != RealDisk().read(source / name):
                shutil.copyfile(source / name, target)
            os.utime(target, ns=(files[name].modified_ns,) * 2)  # bytecode is valid for that time
        elif not _is_loadable(target):
            target.unlink(missing_ok=True)
            with contextlib.suppress(FileNotFoundError):  # not every installer compiles
                shutil.copyfile(source / name, target)


def _is_loadable(bytecode: Path) -> bool:
    """Whether a file of bytecode is whole. Python writes such files without a sync, and trusts any with a header."""
    try:
        return isinstance(marshal.loads(RealDisk().read(bytecode)[PYC_HEADER_BYTES:]), CodeType)  # noqa: S302 — our own code
    except FileNotFoundError, EOFError, ValueError, TypeError:
        return False


def _delete_unused(folder: Path) -> None:
    for copy in (path for path in folder.iterdir() if path.is_dir()):
        with contextlib.suppress(BlockingIOError), filelocks.locked(copy / own_code.LOCK_FILE, wait=False):
            import shutil  # noqa: PLC0415 — as above

            shutil.rmtree(copy, ignore_errors=True)  # the next start tries again
