"""Failures of a build."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager

from kclient.blocking.errors import CommandError
from knode.images.door.layers import LayerError
from knode.node.errors import ImageError, os_text


class BuildError(CommandError):
    """The build cannot go on. line: the line of the Dockerfile that is the cause; 0 if none is."""

    def __init__(self, message: str, line: int = 0) -> None:
        super().__init__(message)
        self.line = line


class DamagedCache(BuildError):
    """Damaged entries of the cache were found and removed. The same build can now make or fetch them again."""


class DiskFull(BuildError):
    """A write has failed for lack of space."""


def is_disk_full(error: BaseException | None) -> bool:
    """Whether an error, or one of its causes, is a lack of space."""
    if error is None:
        return False
    is_own = isinstance(error, DiskFull) or (isinstance(error, OSError) and error.errno == errno.ENOSPC)
    return is_own or is_disk_full(error.__cause__)


@contextmanager
def errors_at_line(line: int) -> Iterator[None]:
    """Turn the failures of a block into a BuildError with this line, unless they have one."""
    try:
        yield
    except BuildError as e:
        e.line = e.line or line
        raise
    except (ImageError, LayerError) as e:
        raise BuildError(str(e), line) from e
    except BrokenPipeError:
        raise
    except OSError as e:
        if isinstance(e.filename, bytes):
            e.filename = e.filename.decode(errors='replace')
        kind = DiskFull if e.errno == errno.ENOSPC else BuildError  # a child process passes on the class, not the cause
        raise kind(os_text(e), line) from e
