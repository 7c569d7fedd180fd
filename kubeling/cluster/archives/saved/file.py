"""The file of a saved cluster.

    kubeling saved cluster 1\\n     its version
    part …                          the objects, each volume, the hand-made volumes, each layer, the registry
    part                            the `Index` in JSON
    trailer                         where the index is

The index comes last, so that a file is written in one pass and a truncated one is known at once. Parts can be read
in parallel, or left out. Only a file with hand-made volumes has the version 2.
"""

import contextlib
import os
import re
import stat
import struct
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from pydantic import ValidationError

from kcore.bad_setting import BadSetting
from kcore.features.choice import ReleaseChoice
from kcore.features.gates import minor_of
from kcore.mistakes import Mistake, mistakes
from kubeling.cluster.archives.saved import parts
from kubeling.cluster.archives.saved.index import Index
from kubeling.cluster.archives.saved.parts import Damaged, Part
from kubeling.cluster.errors import ClusterError

MAGIC = b'kubeling saved cluster '
VERSION = 2
HEAD = MAGIC + b'1\n'
TRAILER = struct.Struct('>QQIQ4s')
END = b'end\n'
INDEX_BYTES_MAX = 16 << 20
"""The size limit of a saved cluster's index. A file with a larger one is refused."""
TEXT_CHARS_MAX = 300
_HEAD = re.compile(MAGIC + rb'(\d{1,9})\n')


def begin(fd: int) -> None:
    """Empty a file, and write its head. Raises OSError."""
    os.ftruncate(fd, 0)
    os.pwrite(fd, HEAD, 0)


def finish(fd: int, index: Mapping[str, object]) -> None:
    """Write the fields of the `Index`, and the trailer, after the parts. Raises ClusterError, OSError."""
    try:
        checked = Index.model_validate(index)
    except ValidationError as e:
        raise ClusterError(f'the cluster does not fit into a file: {_problem(e)}.') from None
    if checked.roots:
        os.pwrite(fd, b'%d' % VERSION, len(MAGIC))
    text = checked.model_dump_json().encode()
    os.write(fd, TRAILER.pack(*parts.write(fd, lambda out: out.write(text)), END))


def shown(text: object) -> str:
    """Text from a file, fit for one line of a terminal."""
    return ''.join(c if c.isprintable() else '?' for c in str(text)[:TEXT_CHARS_MAX])


@dataclass(frozen=True, slots=True)
class SavedFile:
    path: Path
    fd: int
    index: Index

    @staticmethod
    def of(path: Path, fd: int) -> SavedFile:
        """Read the index of an open file. Raises ClusterError, OSError."""
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            raise ClusterError(f'{path} is not a regular file.')
        head = os.pread(fd, 64, 0)
        found = _HEAD.match(head)
        if not found:
            backup = '; it is a backup, which `kctl restore` reads' if head.startswith(b'kubeling-sealed') else ''
            raise ClusterError(f'{path} is no file of `kctl cluster save`{backup}.')
        if not 1 <= int(found[1]) <= VERSION:
            raise ClusterError(f'{path} has the format {int(found[1])}, which needs a newer Kubeling.')
        with refusing(path):
            index = _index(fd)
        _check_release(path, index.choice)
        return SavedFile(path, fd, index)

    def verify(self, only: Iterable[Part] = ()) -> None:
        """Check the checksums of these parts, or of all. Raises ClusterError, OSError."""
        wanted = set(only)
        with refusing(self.path):
            for name, part in self.index.parts():
                if (not wanted or part in wanted) and not parts.is_intact(self.fd, part):
                    raise Damaged(f'the checksum of {name} is wrong')

    @contextlib.contextmanager
    def reading(self, part: Part) -> Iterator[BinaryIO]:
        """The content of a part. `Damaged` in the block becomes a ClusterError. Raises OSError."""
        with refusing(self.path), parts.reading(self.fd, part) as content:
            yield content


@contextlib.contextmanager
def opened(path: Path) -> Iterator[SavedFile]:
    """Open a saved cluster for the block. Raises ClusterError, OSError."""
    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)  # a named pipe would block
    try:
        yield SavedFile.of(path, fd)
    finally:
        os.close(fd)


@contextlib.contextmanager
def refusing(path: Path) -> Iterator[None]:
    """Turn `Damaged` into a sentence for the user."""
    try:
        yield
    except Damaged as e:
        raise ClusterError(f'{path} is damaged: {shown(e)}.') from e


def _index(fd: int) -> Index:
    end = os.fstat(fd).st_size - TRAILER.size
    trailer = os.pread(fd, TRAILER.size, max(end, len(HEAD)))
    if len(trailer) < TRAILER.size or not trailer.endswith(END):
        raise Damaged('it is cut off, or something follows its end')
    own = Part(*TRAILER.unpack(trailer)[:-1])
    if own.at + own.packed != end or not parts.is_intact(fd, own):
        raise Damaged('its index is not where or what its end says')
    with parts.reading(fd, own) as source:
        text = source.read(INDEX_BYTES_MAX + 1)
        if len(text) > INDEX_BYTES_MAX:
            raise Damaged(f'its index has more than {INDEX_BYTES_MAX >> 20} MiB')
    if len(text) != own.room:
        raise Damaged('its index is not where or what its end says')
    try:
        index = Index.model_validate_json(text)
    except ValidationError as e:
        raise Damaged(_problem(e)) from None
    at = len(HEAD)
    for part in (*sorted(part for _, part in index.parts()), own):  # no gaps, and no byte is read twice
        if part.at != at or part.packed <= 0 or not 0 <= part.room < 1 << 60:
            raise Damaged('its parts do not follow each other')
        at += part.packed
    return index


def _problem(invalid: ValidationError) -> str:
    path, problem = mistakes(invalid)[0]
    return str(Mistake(('index', *path), problem))


def _check_release(path: Path, choice: ReleaseChoice) -> None:
    with refusing(path):
        if not all(text.isprintable() for text in (choice.release, *choice.feature_gates, *choice.runtime_config)):
            raise Damaged('its release has control characters')
    try:
        minor_of(choice.release)
        choice.gates  # noqa: B018 — it checks them
    except BadSetting as e:
        raise ClusterError(f'{path} has {shown(choice)}, which this Kubeling does not serve: {shown(e)}.') from None
