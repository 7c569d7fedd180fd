"""The data directory of a temporary cluster."""

import os
import tempfile
from contextlib import suppress
from pathlib import Path

from knode.images.layers.overlay import has_attributes

PREFIX = 'kubeling-'
ON_DISK = '/var/tmp'  # noqa: S108 — only the parent of a directory from mkdtemp


def temporary_directory() -> Path:
    """A new directory in the usual place, or in /var/tmp if that place cannot hold images. Raises OSError."""
    made = Path(tempfile.mkdtemp(prefix=PREFIX))
    with suppress(OSError):  # the node reports what does not work in the first one
        if hasattr(os, 'setxattr') and not has_attributes(str(made)):  # only Linux has it, and runs images
            unfit = made
            made = Path(tempfile.mkdtemp(prefix=PREFIX, dir=ON_DISK))
            unfit.rmdir()
    return made
