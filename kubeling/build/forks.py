"""Runs the parts of a build in child processes, and reports their failures as BuildError.

A child ends with its parent, and its mounts end with it. So a build that is killed leaves only files.
"""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from knode.node.linux import kernel
from knode.node.linux.asroot import ChildFailed, Reader, RootCall
from knode.node.linux.userns import UserIdMode
from kubeling.build.errors import BuildError, DamagedCache, DiskFull, errors_at_line


def isolated(ids: UserIdMode, work: Callable[[], object], output: Reader | None = None) -> Any:
    """Call a function as root of the containers' user namespace, with mounts of its own. Raises BuildError.

    With the ids of the tracing sandbox the child enters no namespace.
    output:  gets the standard output and error of the child and its descendants.
    """

    def with_own_mounts() -> object:
        if ids is not UserIdMode.TRACED:
            kernel.unshare(kernel.CLONE_NEWNS)
            kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
        os.umask(0o022)
        return work()

    with _call(ids, with_own_mounts) as call:
        return call.fork(output)


def forked(work: Callable[[], object], namespaces: int = 0) -> Any:
    """Call a function in a child with these new namespaces. The result must fit JSON. Raises BuildError."""
    with _call(None, work) as call:
        if namespaces:
            return call.fork(start=partial(kernel.fork_into, namespaces), stop=signal.SIGKILL)
        return call.fork()


@contextmanager
def _call(ids: UserIdMode | None, work: Callable[[], object]) -> Iterator[RootCall]:
    try:
        with errors_at_line(0):
            yield RootCall(ids, errors_at_line(0)(work), raises=(BuildError, DamagedCache, DiskFull))
    except ChildFailed as e:
        raise BuildError(str(e)) from e
