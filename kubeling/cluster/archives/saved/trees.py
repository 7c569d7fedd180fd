"""Has copiers (`copier`) move directory trees into a saved cluster's file and out of it."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Literal

from knode.node.linux.userns import Ids
from kubeling.cluster.archives.saved.file import SavedFile, refusing, shown
from kubeling.cluster.archives.saved.parts import Damaged, Part
from kubeling.cluster.settings.layout import ClusterError

PROGRAM = str(Path(__file__).with_name('copier.py'))
COPIERS_MAX = 4


class Changed(Exception):
    """A tree was written to or deleted while it was packed."""


@dataclass(frozen=True, slots=True)
class Job:
    what: str
    """The tree's name in messages."""
    kind: Literal['volume', 'layer', 'plain']
    """A plain tree has only directories and regular files, whose attributes do not matter."""
    tree: Path
    checksum: int | None = None
    """What a layer must have to be packed."""
    part: Part | None = None
    size: int = 0
    """The capacity of a volume that is unpacked."""


def pack(fd: int, jobs: Sequence[Job], ids: Ids | None) -> list[Part]:
    """Append the trees to a file. Raises Changed, ClusterError, OSError."""
    if not jobs:
        return []
    try:
        with _copier('pack', fd, jobs, ids, ()) as copier:
            result = _result(copier)
    except FileNotFoundError as e:
        raise Changed(f'{e.filename} was missing') from e
    if result['changed']:
        raise Changed(f'{result["changed"][0]} changed while it was read')
    return [Part(*part) for part in result['parts']]


@contextlib.contextmanager
def unpacking(file: SavedFile, jobs: Sequence[Job], ids: Ids | None, sync: Sequence[Path]) -> Iterator[None]:
    """Create the trees during the block, and wait for them at its end. Raises ClusterError, OSError.

    sync: directories whose file systems are written to disk afterwards.
    """
    shares: list[list[Job]] = [[] for _ in range(min(len(jobs), os.cpu_count() or 1, COPIERS_MAX))]
    loads = [0] * len(shares)
    for room, job in sorted(((job.part.room, job) for job in jobs if job.part), key=lambda pair: -pair[0]):
        shares[least := loads.index(min(loads))].append(job)
        loads[least] += room
    with contextlib.ExitStack() as stack:
        copiers = [stack.enter_context(_copier('unpack', file.fd, share, ids, sync)) for share in shares]
        yield
        with refusing(file.path):
            for copier in copiers:
                _result(copier)


@contextlib.contextmanager
def _copier(
    operation: str, fd: int, jobs: Sequence[Job], ids: Ids | None, sync: Sequence[Path]
) -> Iterator[subprocess.Popen[bytes]]:
    request = {
        'operation': operation,
        'fd': fd,
        'ids': ids or Ids.ROOT,
        'jobs': [asdict(job) for job in jobs],
        'sync': sync,
        'import_path': [path for path in sys.path if os.path.isabs(path)],
    }
    pipe = subprocess.PIPE
    argv = [sys.executable, '-I', '-S', PROGRAM]
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, pass_fds=[fd]) as copier:  # noqa: S603
        try:
            assert copier.stdin is not None
            with contextlib.suppress(BrokenPipeError), copier.stdin as stdin:  # its result says why it has ended
                stdin.write(json.dumps(request, default=os.fspath).encode())
            yield copier
        finally:
            copier.kill()


def _result(copier: subprocess.Popen[bytes]) -> dict[str, Any]:
    assert copier.stdout is not None
    text = copier.stdout.read().decode(errors='replace')
    code = copier.wait()
    if code:
        last = text.strip().rpartition('\n')[2]
        raise ClusterError(f'the process that copies the files ended with status {code}. {shown(last)}'.strip())
    result: dict[str, Any] = json.loads(text)
    if 'damaged' in result:
        raise Damaged(result['damaged'])
    if 'errno' in result:
        raise OSError(result['errno'], result['message'], shown(result['path']) or None)
    return result
