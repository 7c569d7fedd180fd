"""The user's kubeconfigs that a command must not open, and the files that it gets in their place.

A file is known by its name and its folder, not by its inode. So it stays covered when it is replaced from outside.
"""

import errno
import os
import pwd
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

PATH_ARGUMENTS: dict[str, tuple[tuple[int | None, int], ...]] = {
    **dict.fromkeys(('open', 'creat', 'truncate', 'unlink', 'chmod', 'chown', 'lchown'), ((None, 0),)),
    **dict.fromkeys(('openat', 'openat2', 'unlinkat', 'fchmodat', 'fchownat'), ((0, 1),)),
    **dict.fromkeys(('rename', 'link'), ((None, 0), (None, 1))),
    **dict.fromkeys(('renameat', 'renameat2', 'linkat'), ((0, 1), (2, 3))),
    'symlink': ((None, 1),),
    'symlinkat': ((1, 2),),
}
"""The calls that read or change a file. For each of their paths, the places of its folder's descriptor and of itself.

`stat` is not among them. It is frequent, and shells do not repeat it if a signal interrupts its wait for the answer.
"""
_AT_FDCWD = -100
_INT = 0xFFFFFFFF
_LOCK = '.lock'
"""The suffix of the file that kubectl holds while it changes a kubeconfig."""


def home_of(environment: Mapping[str, str]) -> Path:
    return Path(environment.get('HOME') or Path.home()).absolute()


def default_kubeconfigs(environment: Mapping[str, str]) -> Iterator[Path]:
    """`~/.kube/config` by HOME, and by the password database, where Java looks."""
    yield home_of(environment) / '.kube/config'
    with suppress(KeyError):  # a container's user may have no entry
        yield Path(pwd.getpwuid(os.getuid()).pw_dir, '.kube/config')


def new_cover(files: Iterable[Path], content: bytes, folder: Path) -> Cover:
    """Cover these files, all links on the way to them, and their locks. Raises OSError.

    folder:  gets a file with this content for each.
    """
    folder.mkdir(parents=True, exist_ok=True)
    covers: dict[str, str] = {}
    for file in files:
        names = list(_through_links(file))
        own = covers.get(names[-1]) or str(folder / f'config-{len(covers)}')
        Path(own).unlink(missing_ok=True)
        Path(own).touch(0o600)
        Path(own).write_bytes(content)
        covers |= {name + suffix: own + suffix for name in names for suffix in ('', _LOCK)}
    return Cover(covers)


def _through_links(file: Path) -> Iterator[str]:
    """The names of a file that exists. The last is its real path."""
    yield str(file)
    while file.is_symlink():
        file = file.parent.resolve() / file.readlink()
        yield str(file)
    yield str(file.resolve())


class Cover:
    """Finds the cover for the path in a system call."""

    def __init__(self, files: Mapping[str, str]) -> None:
        self.files = dict(files)
        """The cover of each path."""
        self._folders = {folder for file in files for folder in map(str, Path(file).parents[:-1])}
        self._names = frozenset(os.fsencode(os.path.basename(path)) for path in (*files, *self._folders))

    def concerns(self, path: bytes) -> bool:
        """Whether `of` may have to do anything for a path. This is quick."""
        return path.rstrip(b'/').rpartition(b'/')[2] in self._names

    def of(self, call: str, path: str) -> str | None:
        """The cover of the file that a path of this process names; None if it has none.

        Raises OSError if the call would take a covered file away with its folder, as it would for a mount point.
        """
        is_removal = call.startswith(('rename', 'unlink'))
        if is_removal and any(_is_same_entry(path.rstrip('/'), folder) for folder in self._folders):
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY))
        return next((cover for file, cover in self.files.items() if _is_same_entry(path, file)), None)


def seen_from_here(tid: int, arguments: Sequence[int], place: int | None, path: bytes) -> str:
    """The path by which this process finds what a call of another names. place: that of the folder's descriptor."""
    if path.startswith(b'/'):
        return f'/proc/{tid}/root{os.fsdecode(path)}'
    descriptor = (_AT_FDCWD if place is None else arguments[place]) & _INT
    start = 'cwd' if descriptor == _AT_FDCWD & _INT else f'fd/{descriptor}'
    return f'/proc/{tid}/{start}/{os.fsdecode(path)}'


def _is_same_entry(one: str, other: str) -> bool:
    if os.path.basename(one) != os.path.basename(other):
        return False
    try:
        return os.path.samefile(os.path.dirname(one), os.path.dirname(other))
    except OSError:  # the kernel finds no file there either
        return False
