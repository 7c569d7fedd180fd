"""Moves directory trees into a saved cluster's file and out of it, in child processes that run `copier`."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from knode.node.linux.asroot import ChildFailed, RootCall
from knode.node.linux.userns import UserIdMode
from kubeling.cluster.archives.saved import copier
from kubeling.cluster.archives.saved.copier import Job
from kubeling.cluster.archives.saved.file import SavedFile, refusing, shown
from kubeling.cluster.archives.saved.parts import Damaged, Part
from kubeling.cluster.errors import ClusterError

COPIERS_MAX = 4


class Changed(Exception):
    """A tree was written to or deleted while it was packed."""


def pack(fd: int, jobs: Sequence[Job], ids: UserIdMode | None) -> list[Part]:
    """Append the trees to a file. Raises Changed, ClusterError, OSError."""
    if not jobs:
        return []
    try:
        with _worded_failures():
            result = RootCall(ids, partial(copier.pack, fd, jobs, ids or UserIdMode.ROOT), fds=[fd]).run_blocking()
    except FileNotFoundError as e:
        raise Changed(f'{e.filename} was missing') from e
    if result['changed']:
        raise Changed(f'{result["changed"][0]} changed while it was read')
    return [Part(*part) for part in result['parts']]


@contextlib.contextmanager
def unpacking(file: SavedFile, jobs: Sequence[Job], ids: UserIdMode | None, sync: Sequence[Path]) -> Iterator[None]:
    """Create the trees during the block, and wait for them at its end. Raises ClusterError, OSError.

    sync: directories whose file systems are written to disk afterwards.
    """
    shares: list[list[Job]] = [[] for _ in range(min(len(jobs), os.cpu_count() or 1, COPIERS_MAX))]
    loads = [0] * len(shares)
    for room, job in sorted(((job.part.room, job) for job in jobs if job.part), key=lambda pair: -pair[0]):
        least = loads.index(min(loads))
        shares[least].append(job)
        loads[least] += room
    with contextlib.ExitStack() as stack:
        results = []
        for share in shares:
            work = partial(copier.unpack, file.fd, share, ids or UserIdMode.ROOT, sync)
            results.append(stack.enter_context(RootCall(ids, work, raises=[Damaged], fds=[file.fd]).started()))
        yield
        with refusing(file.path), _worded_failures():
            for wait in results:
                wait()


@contextlib.contextmanager
def _worded_failures() -> Iterator[None]:
    """Make the failures of a copier fit for a terminal. They may quote names from an untrusted file."""
    try:
        yield
    except ChildFailed as e:
        raise ClusterError(f'the files cannot be copied: {shown(str(e))}') from e
    except OSError as e:
        raise OSError(e.errno, e.strerror, shown(e.filename or '') or None) from e
