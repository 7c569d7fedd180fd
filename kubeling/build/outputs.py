"""The values of `--output`. Source: Docker's manual, "Exporters"; `CreateExports` in buildx's build/opt.go."""

import os
import sys
from dataclasses import dataclass

from kubeling.build.actions import is_true, parse_key_values
from kubeling.build.errors import BuildError

STANDARD_OUTPUT = '-'
ARCHIVE = 'archive'
LAYOUT = 'layout'
FILES = 'files'
FILES_ARCHIVE = 'files archive'
PUSH = 'push'
LOAD = 'load'
CACHE = 'cache'
TYPES = ('oci', 'docker', 'local', 'tar', 'image', 'registry', 'cacheonly')
_READ = ('type', 'dest', 'name', 'push', 'tar', 'rewrite-timestamp', 'registry.insecure', 'push-by-digest')
_WITHOUT_EFFECT = (
    'annotation',
    'buildinfo',
    'compression',
    'dangling-name-prefix',
    'force-compression',
    'name-canonical',
    'oci-artifact',
    'oci-mediatypes',
    'platform-split',
    'store',
    'unpack',
)
"""The prefixes of the keys of --output that Docker has and this builder ignores."""


@dataclass(frozen=True, slots=True)
class Output:
    """One destination of the built image."""

    kind: str
    """The image as an ARCHIVE or a LAYOUT; its FILES or a FILES_ARCHIVE of them; PUSH, LOAD, or only the CACHE."""
    path: str = ''
    names: tuple[str, ...] = ()
    """Names of the image besides those of -t."""
    keeps_file_times: bool = False
    insecure: bool = False
    """Whether the registries of its names may have any certificate or no TLS."""
    ignored: tuple[str, ...] = ()
    """The keys that have no effect."""


def parse(text: str) -> Output:
    """Parse a value of --output. A path alone is an archive if it ends with .tar. Raises BuildError."""
    if '=' in text:
        given = parse_key_values(text)
    else:
        given = {'type': 'oci' if text == STANDARD_OUTPUT or text.endswith('.tar') else 'local', 'dest': text}
    if given.get('type') not in TYPES:
        raise BuildError(f'--output {text} is not supported; its type must be one of {", ".join(TYPES)}')
    ignored = tuple(key for key in given if key not in _READ)
    unknown = [key for key in ignored if not key.startswith(_WITHOUT_EFFECT)]
    if unknown:
        raise BuildError(f'--output has no key {unknown[0]}')
    if is_true(given, 'push-by-digest'):
        raise BuildError('--output with push-by-digest is not supported; give the image a tag')
    kind = _kind(given)
    return Output(
        kind,
        _destination(kind, given),
        names=tuple(filter(None, given.get('name', '').split(','))),
        keeps_file_times=not is_true(given, 'rewrite-timestamp', default=True),
        insecure=is_true(given, 'registry.insecure'),
        ignored=ignored,
    )


def _kind(given: dict[str, str]) -> str:
    match given['type']:
        case 'oci' | 'docker' if not is_true(given, 'tar', default=True):
            return LAYOUT
        case 'docker' if not given.get('dest'):
            return LOAD
        case 'oci' | 'docker':
            return ARCHIVE
        case 'local':
            return FILES
        case 'tar':
            return FILES_ARCHIVE
        case 'registry':
            return PUSH
        case 'image' if is_true(given, 'push'):
            return PUSH
    return CACHE


def _destination(kind: str, given: dict[str, str]) -> str:
    path = given.get('dest', '')
    if kind in {ARCHIVE, FILES_ARCHIVE}:
        if path not in {'', STANDARD_OUTPUT}:
            check_file('--output', path)
        elif sys.stdout.isatty():
            raise BuildError('an archive is not written to a terminal; name a file with dest=FILE')
        return path or STANDARD_OUTPUT
    if kind in {LAYOUT, FILES}:
        if path in {'', STANDARD_OUTPUT}:
            raise BuildError(f'--output of type {given["type"]} needs dest=DIRECTORY')
        if os.path.lexists(path) and not os.path.isdir(path):
            raise BuildError(f'--output: {path} is not a directory')
    elif path:
        raise BuildError(f'--output of type {given["type"]} takes no dest')
    return path


def check_file(flag: str, path: str) -> None:
    """Raise BuildError if a file cannot have this path."""
    if os.path.isdir(path):
        raise BuildError(f'{flag}: {path} is a directory')
    if not os.path.isdir(os.path.dirname(path) or '.'):
        raise BuildError(f'{flag}: there is no directory {os.path.dirname(path)}')
