"""Lets a long-running process load its code from a private copy, so that an installer cannot change it meanwhile.

A cluster imports some modules on first use, and starts Python again for pods and backups. With the installation's
files, it would mix two releases after `pip install`. All clusters of a user and an installation share one copy.
The interpreter and the dependencies are not copied; `kcore.installation` notices if those are gone.

Irreversible: a copy is deleted only under the exclusive lock of its `LOCK_FILE`, so no process runs from it.
"""

import contextlib
import hashlib
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from kcore import __version__, filelocks, own_code
from kcore.env.disk import RealDisk
from kcore.folders import user_folder

OF_ROOT = Path('/var/lib/kubeling')
"""Not root's home, which is closed to the other users as which its containers run the stand-ins."""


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
    with filelocks.locked(folder / own_code.LOCK_FILE):  # three terminals may start at once
        try:
            if not _is_complete(copy, files):
                _fill(copy, source, files)
                if dict(_stamps(source, packages)) != files:
                    sys.exit('error: Kubeling is being installed; repeat this command afterwards')
            filelocks.lock(os.open(copy / own_code.LOCK_FILE, os.O_RDWR | os.O_CREAT, 0o600), shared=True)
        finally:  # after a failure, this copy is unused too
            _delete_unused(folder)
    return copy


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


def _is_complete(copy: Path, files: Mapping[str, _Stamp]) -> bool:
    """Whether no file is missing or cut short, as after a kill, a power loss or a clean-up by hand."""
    try:
        return all(os.stat(f'{copy}/{name}').st_size == stamp.size for name, stamp in files.items())
    except FileNotFoundError:
        return False


def _fill(copy: Path, source: Path, files: Mapping[str, _Stamp]) -> None:
    """Copy the files with their bytecode. Its folders are made here, since Python would follow the user's umask."""
    import shutil  # noqa: PLC0415 — later starts do without it

    for name, stamp in files.items():
        (copy / name).parent.mkdir(parents=True, exist_ok=True)
        if name.endswith('.py'):
            bytecode = Path(name).parent / '__pycache__' / f'{Path(name).stem}.{sys.implementation.cache_tag}.pyc'
            (copy / bytecode).parent.mkdir(exist_ok=True)
            with contextlib.suppress(FileNotFoundError):  # not every installer compiles
                shutil.copyfile(source / bytecode, copy / bytecode)
        shutil.copyfile(source / name, copy / name)
        os.utime(copy / name, ns=(stamp.modified_ns, stamp.modified_ns))  # bytecode is valid for that time


def _delete_unused(folder: Path) -> None:
    for copy in (path for path in folder.iterdir() if path.is_dir()):
        with contextlib.suppress(BlockingIOError), filelocks.locked(copy / own_code.LOCK_FILE, wait=False):
            import shutil  # noqa: PLC0415 — as above

            shutil.rmtree(copy, ignore_errors=True)  # the next start tries again
