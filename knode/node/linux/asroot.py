"""Calls a function in a child process that is root of the containers' user namespace.

There the files of containers have the owners that containers see, and none is closed. The child may also change its
mounts, its root directory and its limits, and it ends with its parent. On a machine that refuses namespaces the child
keeps the caller's user, who owns all such files.
"""

import asyncio
import contextlib
import json
import os
import pickle
import select
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from subprocess import PIPE
from typing import Any

from kcore.children import communicate
from knode.node.linux import callee
from knode.node.linux.userns import UserIdMode

COMMAND = (sys.executable, '-I', '-S', callee.__file__)
READ_BYTES = 1 << 16
Reader = Callable[[bytes], None]


class ChildFailed(Exception):
    """The child process was killed, or its function raised an exception that the caller does not expect."""


@dataclass(frozen=True, slots=True)
class RootCall:
    """One call of a function in a child process. Its methods raise OSError, ChildFailed and the classes in `raises`."""

    ids: UserIdMode | None
    """The ids of the user namespace. With None the child enters none."""
    work: Callable[[], object]
    """The function, whose result must fit JSON. Except for `fork`, it must be possible to pickle it."""
    raises: Sequence[type[Exception]] = ()
    """The exceptions besides OSError that are raised again in the caller, with their text."""
    fds: Sequence[int] = ()
    """The descriptors that a new interpreter inherits."""

    async def run(self) -> Any:
        """Make the call in a new interpreter, and return its result. Cancelling kills the child."""
        child = await asyncio.create_subprocess_exec(
            *COMMAND, stdin=PIPE, stdout=PIPE, stderr=PIPE, pass_fds=self.fds, start_new_session=True
        )
        try:
            outcome, errors = await communicate(child, self._request())
        finally:
            if child.returncode is None:
                child.kill()
            code = await child.wait()
        return self._result(code, outcome, errors)

    def run_blocking(self) -> Any:
        """Make the call in a new interpreter, and return its result."""
        with self.started() as result:
            return result()

    @contextlib.contextmanager
    def started(self) -> Iterator[Callable[[], Any]]:
        """Make the call in a new interpreter during the block. Yields a function that waits for the result."""
        with subprocess.Popen(COMMAND, stdin=PIPE, stdout=PIPE, stderr=PIPE, pass_fds=self.fds) as child:  # noqa: S603

            def result() -> Any:
                outcome, errors = child.communicate()
                return self._result(child.returncode, outcome, errors)

            try:
                assert child.stdin is not None
                with contextlib.suppress(BrokenPipeError):  # the result says why it has ended
                    child.stdin.write(self._request())
                    child.stdin.flush()
                yield result
            finally:
                child.kill()

    def fork(
        self, output: Reader | None = None, *, start: Callable[[], int] = os.fork, stop: int = signal.SIGTERM
    ) -> Any:
        """Make the call in a fork of this process, which must have a single thread, and return its result.

        output:  gets the standard output and error of the child and its descendants.
        start:   the function that forks.
        stop:    the signal for the child if the caller is interrupted. After SIGTERM it first stops its own child.
        """
        outcome = bytearray()
        result_read, result_write = os.pipe()
        output_read, output_write = os.pipe()
        pid = start()
        if pid == 0:
            signal.signal(signal.SIGTERM, signal.default_int_handler)
            if output:
                _redirect_streams(output_write)
            for fd in (result_read, output_read, output_write):
                os.close(fd)
            callee.serve(self.ids or UserIdMode.ROOT, self.work, result_write)
        try:
            os.close(result_write)
            os.close(output_write)
            _read_to_end({result_read: outcome.extend} | ({output_read: output} if output else {}))
        except BaseException:
            os.kill(pid, stop)
            raise
        finally:
            os.close(result_read)
            os.close(output_read)
            _, status = os.waitpid(pid, 0)
        return self._result(os.waitstatus_to_exitcode(status), bytes(outcome), b'')

    def _request(self) -> bytes:
        import_path = [str(path) for path in sys.path if os.path.isabs(path)]
        return json.dumps(import_path).encode() + b'\n' + pickle.dumps((self.ids or UserIdMode.ROOT, self.work))

    def _result(self, code: int, text: bytes, errors: bytes) -> Any:
        if code:
            ending = f'signal {-code}' if code < 0 else f'code {code}'
            last_line = errors.decode(errors='replace').strip().rpartition('\n')[2]
            raise ChildFailed(f'a helper process ended with {ending}: {last_line}'.removesuffix(': '))
        outcome = json.loads(text)
        if 'value' in outcome:
            return outcome['value']
        if 'errno' in outcome:
            raise OSError(outcome['errno'], outcome['message'], outcome['path'])
        for kind in self.raises:
            if kind.__name__ == outcome['error']:
                raise kind(outcome['message'])
        raise ChildFailed(f'unexpected {outcome["error"]}: {outcome["message"]}')


def _redirect_streams(output: int) -> None:
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(output, 1)
    os.dup2(output, 2)


def _read_to_end(readers: dict[int, Reader]) -> None:
    """Pass the data of each pipe to its reader, until all pipes are closed."""
    pipes = select.poll()
    for fd in readers:
        pipes.register(fd, select.POLLIN)
    while readers:
        for fd, _ in pipes.poll():
            data = os.read(fd, READ_BYTES)
            if data:
                readers[fd](data)
            else:
                pipes.unregister(fd)
                del readers[fd]
