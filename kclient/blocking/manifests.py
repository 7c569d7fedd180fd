"""Manifests: files, directories, `-`; several documents each, Lists unpacked; errors name file, line and column."""

import glob
import io
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from kclient.blocking.errors import CommandError
from kcore import goyaml, manifests, presence
from kcore.env import Env
from kcore.env.disk import read_standard_input, read_whole
from kcore.meta.objects import Obj

MANIFEST_SUFFIXES = ('.yaml', '.yml', '.json')
MANIFEST_BYTES_MAX = 64 * 1024 * 1024
"""The size limit of a file or stream of manifests."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """A Kubernetes object and the name of its source, which is empty for the command line."""

    obj: Obj
    source: str

    @property
    def name(self) -> str:
        return str((self.obj.get('metadata') or {}).get('name') or '')

    def doing(self, what: str) -> str:
        """The text that precedes the server's error about this object, such as `error when creating "file.yaml"`."""
        return f'error when {what} "{self.source}"'


def read(files: Sequence[str], *, recursive: bool = False) -> list[Manifest]:
    """All objects in all files. Raises CommandError, so that nothing is done when one file is broken."""
    if files.count('-') > 1:
        raise CommandError('standard input cannot be used for multiple arguments')
    return [m for source, text in _sources(files, recursive) for m in parse(text, source)]


def _sources(files: Iterable[str], recursive: bool) -> Iterator[tuple[str, bytes]]:
    for name in files:
        if name == '-':
            yield 'STDIN', _content('STDIN', read_standard_input)
            continue
        if name.startswith(('http://', 'https://')):
            from kclient.blocking.download import fetch  # noqa: PLC0415 — it needs aiohttp, which is slow to import

            yield name, _content(name, partial(read_whole, io.BytesIO(fetch(name, MANIFEST_BYTES_MAX + 1)), name))
            continue
        for file in _files(name, recursive):
            yield str(file), _content(str(file), partial(Env.real().disk.read, file))


def _files(name: str, recursive: bool) -> list[Path]:
    """The files that a path or a pattern names. Raises CommandError."""
    found = []
    try:
        paths = [name] if presence.exists(Path(name)) else sorted(glob.glob(name))
        for path in map(Path, paths):
            found += _below(path, recursive) if presence.is_dir(path) else [path]
    except OSError as e:
        raise CommandError(f'{e.filename}: {e.strerror}') from None
    if not paths:
        raise CommandError(f'the path "{name}" does not exist')
    if not found:
        suffixes = ' '.join(sorted(MANIFEST_SUFFIXES))
        raise CommandError(f'error reading [{name}]: recognized file extensions are [{suffixes}]')
    return found


def _below(directory: Path, recursive: bool) -> list[Path]:
    """The manifests of a directory. Raises OSError if any may be missing, since `--prune` would delete its objects."""
    found = []
    for path in sorted(directory.iterdir()):
        if recursive and presence.is_dir(path, follow_symlinks=False):
            found += _below(path, recursive)
        elif path.suffix in MANIFEST_SUFFIXES and presence.is_file(path):
            found.append(path)
    return found


def _content(source: str, read_up_to: Callable[[int], bytes]) -> bytes:
    try:
        return read_up_to(MANIFEST_BYTES_MAX)
    except OSError as e:
        raise CommandError(f'{source}: {e.strerror or e}') from None


def parse(text: bytes, source: str) -> Iterator[Manifest]:
    """Documents of one stream; empty ones are skipped, Lists unpacked.

    Raises CommandError with file, line and column.
    """
    try:
        documents = list(goyaml.load_all(manifests.as_kubectl_splits(text)))
        for document in documents:
            if document is not None:
                yield from (Manifest(obj, source) for obj, _ in manifests.objects(document))
    except manifests.NotAnObject as e:
        raise CommandError(f'{source}: {e}') from None
    except goyaml.ERRORS as e:
        raise CommandError(goyaml.complaint(e, source)) from None


def jsonable(value: Any, source: str) -> Any:
    """Convert a Python value to JSON's types, whose keys are all strings."""
    if isinstance(value, dict):
        return {_key(k): v if type(v) is str else jsonable(v, source) for k, v in value.items()}
    if isinstance(value, list):
        return [jsonable(v, source) for v in value]
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, bytes):
        raise CommandError(f'{source}: binary values must be base64 text')
    return str(value)


def _key(key: Any) -> str:
    if isinstance(key, bool):
        return 'true' if key else 'false'
    return str(key)
