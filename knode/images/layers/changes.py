"""Lists the changes that an unpacked layer makes, for both forms of layers.

Source: the OCI layer format; the kernel's filesystems/overlayfs.rst.
"""

import os
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from knode.images.layers.overlay import OPAQUE_XATTR
from knode.runtime.tracer.filesystem.layers import NOTES_FILE, OPAQUE_MARKER, WHITEOUT_PREFIX


@dataclass(frozen=True, slots=True)
class DirectoryChanges:
    """The changes that one layer makes to a directory."""

    written: set[str]
    removed: set[str]
    is_opaque: bool
    """Whether the directory hides the content that it has in lower layers."""


def of_overlay(directory: str) -> DirectoryChanges:
    """List a directory of a layer that has the form of overlayfs."""
    entries = list(os.scandir(directory))
    removed = {entry.name for entry in entries if _is_whiteout(entry)}
    return DirectoryChanges(
        {entry.name for entry in entries} - removed, removed, OPAQUE_XATTR in os.listxattr(directory)
    )


def of_plain(directory: str) -> DirectoryChanges:
    """List a directory of a plain layer."""
    names = set(os.listdir(directory))
    markers = {name for name in names if name.startswith(WHITEOUT_PREFIX)}
    removed = {name.removeprefix(WHITEOUT_PREFIX) for name in markers - {NOTES_FILE, OPAQUE_MARKER}}
    return DirectoryChanges(names - markers, removed, OPAQUE_MARKER in markers)


def walk(top: str, list_directory: Callable[[str], DirectoryChanges]) -> Iterator[tuple[str, bool]]:
    """List a layer in the order of its archive: each entry's name, and whether it is a whiteout or an opaque marker."""
    waiting = [('', False)]
    while waiting:
        name, is_marker = waiting.pop()
        is_directory = not is_marker and stat.S_ISDIR(os.lstat(f'{top}/{name}').st_mode)
        if name:
            yield name, is_marker
        if not is_directory:
            continue
        listing = list_directory(f'{top}/{name}')
        for base in sorted(listing.written | listing.removed, reverse=True):
            if base in listing.written:
                waiting.append((os.path.join(name, base), False))
            if base in listing.removed:
                waiting.append((os.path.join(name, WHITEOUT_PREFIX + base), True))
        if listing.is_opaque and name:
            waiting.append((f'{name}/{OPAQUE_MARKER}', True))


def _is_whiteout(entry: os.DirEntry[str]) -> bool:
    if entry.is_file(follow_symlinks=False):
        return False
    found = entry.stat(follow_symlinks=False)
    return stat.S_ISCHR(found.st_mode) and not found.st_rdev
