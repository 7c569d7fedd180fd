"""Finds and reads the Dockerfile and the `.dockerignore` of a context. A link among them must stay inside it."""

import os
import re
from pathlib import Path

from kcore import textfile
from kcore.env.disk import FileTooLarge, read_whole
from kubeling.build import dockerfile
from kubeling.build.errors import BuildError
from kubeling.build.patterns import Patterns
from kubeling.build.steps import Context

_NOT_UTF8 = re.compile('[\udc80-\udcff]')
STANDARD_INPUT = '-'
DOCKERFILES = ('Dockerfile', 'dockerfile', 'Containerfile')


def find_dockerfile(directory: str, given: str | None) -> str:
    """The path of the Dockerfile, which is `given` if the user has named one. Raises BuildError."""
    if not os.path.isdir(directory):
        is_remote = '://' in directory or directory.startswith('git@')
        advice = '; the context is a directory, or - for standard input' if is_remote else ''
        raise BuildError(f'{directory} is not a directory{advice}')
    usual = [os.path.normpath(f'{directory}/{name}') for name in DOCKERFILES]
    found = given or next(filter(os.path.lexists, usual), '')
    if not found:
        raise BuildError(f'there is no Dockerfile in {directory}; name one with -f')
    return found


def read(file: str, most_bytes: int) -> bytes:
    """The content of a file or of standard input. Raises BuildError, OSError."""
    with os.fdopen(os.dup(0), 'rb') if file == STANDARD_INPUT else Path(file).open('rb') as opened:
        try:
            return read_whole(opened, file, most_bytes)
        except FileTooLarge as e:
            raise BuildError(str(e)) from None


def text_of(file: str, directory: str) -> str:
    """The text of a Dockerfile or an ignore file for the context `directory`. Raises BuildError, OSError."""
    if file != STANDARD_INPUT and _lies_in(file, directory):
        if not Path(os.path.realpath(file)).is_relative_to(os.path.realpath(directory)):
            raise BuildError(f'{file} is a link that leads out of the context')
        if os.path.islink(file) and not os.path.exists(file):
            raise BuildError(f'{file} is a link that leads to no file')
        if os.path.exists(file) and not os.path.isfile(file):
            raise BuildError(f'{file} is not a regular file')
    return dockerfile.decode(read(file, dockerfile.BYTES_MAX), 'standard input' if file == STANDARD_INPUT else file)


def _lies_in(file: str, directory: str) -> bool:
    """Whether the path of a file passes through a directory, under whatever name."""
    real = os.path.realpath(directory)
    return any(os.path.realpath(parent) == real for parent in Path(os.path.abspath(file)).parents)


def context(directory: str, file: str = STANDARD_INPUT) -> Context:
    """A directory with the patterns that it ignores. file: the Dockerfile, whose own list comes first.

    Raises BuildError, OSError.
    """
    lists = [os.path.normpath(f'{directory}/{name}') for name in ('.dockerignore', '.containerignore')]
    if file != STANDARD_INPUT:
        lists.insert(0, f'{file}.dockerignore')
    found = next(filter(os.path.lexists, lists), '')
    text = text_of(found, directory) if found else ''
    lines = [line for line in re.split('[\r\n]', text) if not line.startswith('#')]
    if garbled := next(filter(_NOT_UTF8.search, lines), ''):  # it would not match the file that it is meant for
        raise BuildError(
            f'{found}: the pattern {garbled.encode(errors="replace").decode()} is not UTF-8; {textfile.ADVICE}'
        )
    try:
        Patterns(lines)
    except BuildError as e:
        raise BuildError(f'{found}: {e}') from None
    return Context(Path(os.path.realpath(directory)), tuple(lines))
