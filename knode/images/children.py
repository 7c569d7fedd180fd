"""Runs a helper program, such as pip or a credential helper, and collects its output."""

import os
import re
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from tempfile import TemporaryFile
from typing import IO

from kcore import linux, tasks
from kcore.env import Env
from kcore.tasks import start_detached

OUTPUT_BYTES_MAX = 1 << 16


@dataclass(frozen=True, slots=True)
class Finished:
    """A program's exit code, and the last OUTPUT_BYTES_MAX bytes of each output stream."""

    code: int
    stdout: str
    stderr: str

    @property
    def failure(self) -> str:
        """The exit code and the last message. Indented lines continue a message, as in pip's errors."""
        last = re.split(r'\n(?=\S)', self.stderr or self.stdout)[-1]
        return f'exit code {self.code}: {" ".join(last.split())}'


async def run(env: Env, argv: Sequence[str], *, stdin: bytes = b'', pass_fds: Sequence[int] = ()) -> Finished:
    """Run a program to its end. Cancelling kills it and its children. Raises OSError."""
    with _buffer() as source, _buffer() as stdout, _buffer() as stderr:
        os.pwrite(source.fileno(), stdin, 0)
        process = await env.processes.spawn(
            argv, env=dict(os.environ), stdin=source, stdout=stdout, stderr=stderr, pass_fds=pass_fds, new_session=True
        )
        exited = start_detached(argv[0], process.wait())
        try:
            await tasks.shielded(exited)
        finally:
            if not exited.done():
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                await exited
        return Finished(exited.result(), _tail(stdout), _tail(stderr))


def _buffer() -> IO[bytes]:
    """A file in memory, where the system has them: it works on a full disk and keeps credentials off the disk."""
    return os.fdopen(linux.memory_file('output'), 'r+b') if sys.platform == 'linux' else TemporaryFile()


def _tail(file: IO[bytes]) -> str:
    offset = max(0, os.fstat(file.fileno()).st_size - OUTPUT_BYTES_MAX)
    return os.pread(file.fileno(), OUTPUT_BYTES_MAX, offset).decode(errors='replace').strip()
