"""Runs the functions of `operations` in a child process, and words their failures."""

import os
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from kcore import presence
from knode.images.layers import operations
from knode.images.layers.errors import LayerError
from knode.node.errors import ImageError
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.node.linux.userns import UserIdMode

PATH_CHARS_SHOWN = 200


async def call[T](ids: UserIdMode, operation: Callable[[], T]) -> T:
    """Run an operation on layers. Raises ImageError for a bad layer, and OSError for a failed system call."""
    try:
        result: T = await RootCall(ids, operation, raises=[LayerError]).run()
    except (LayerError, ChildFailed) as e:
        raise ImageError(str(e)) from e
    except OSError as e:
        if not e.filename:
            raise
        path = os.fsencode(e.filename).decode(errors='replace')[:PATH_CHARS_SHOWN]
        raise OSError(e.errno, f'{path}: {e.strerror}') from e
    return result


async def remove_trees(ids: UserIdMode, paths: Sequence[Path]) -> int:
    """Remove directories whatever the owners and modes of the image files in them. Returns the bytes freed."""
    existing = [str(path) for path in paths if presence.exists(path)]
    return await call(ids, partial(operations.delete, existing)) if existing else 0
