"""A command of this checkout that a test signals, and what it leaves behind."""

import contextlib
import os
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

import psutil

from tests.lab.waiting import until_sync
from tests.support.paths import ROOT

WAIT_S = 110.0
HEEDING = ('env', '--default-signal=INT,TERM,HUP,QUIT,TSTP')
"""The prefix of a command that a test signals. A test run in the background or under `nohup` ignores some signals."""


class Command:
    """A Python program in a session of its own, with an empty temporary directory."""

    def __init__(self, argv: Sequence[str], folder: Path, env: Mapping[str, str], output: IO[bytes] | int) -> None:
        self.temporary = folder / 'tmp'
        self.temporary.mkdir()
        self._log = folder / 'output'
        self._mark = uuid.uuid4().hex
        variables = {**os.environ, 'TMPDIR': str(self.temporary), 'KUBELING_TEST_MARK': self._mark, **env}
        self.process = subprocess.Popen(
            [*HEEDING, *argv], cwd=ROOT, env=variables, stdout=output, stderr=output, start_new_session=True
        )
        self._root = psutil.Process(self.process.pid)
        self._seen: set[psutil.Process] = set()

    def output(self) -> str:
        return self._log.read_text()

    def wait_for(self, text: str) -> None:
        """Wait until the command has printed a text."""
        seen = until_sync(self.output, lambda out: text in out or self.process.poll() is not None, within_s=WAIT_S)
        assert text in self.output(), seen

    def descendants(self) -> dict[psutil.Process, str]:
        """The command lines of the processes below the command."""
        assert self.process.poll() is None, self.output()
        found = {}
        for process in self._root.children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):
                found[process] = ' '.join(process.cmdline())
        self._seen.update(found)
        return found

    def wait_for_process(self, words: str) -> psutil.Process:
        """Wait for a descendant with these words in its command line."""
        found = until_sync(
            self.descendants, lambda all_: any(words in line for line in all_.values()), within_s=WAIT_S, every_s=0.1
        )
        return next(process for process, line in found.items() if words in line)

    def signal_group(self, number: signal.Signals) -> None:
        """Signal the command's process group, as a terminal and `timeout` do."""
        self.descendants()
        os.killpg(self.process.pid, number)

    def wait(self) -> int:
        return self.process.wait(WAIT_S)

    def processes_left(self) -> list[psutil.Process]:
        """The live processes that were seen below the command, or that have inherited its environment."""
        left = []
        for process in psutil.process_iter():
            with contextlib.suppress(psutil.Error):
                is_ours = process in self._seen or process.environ().get('KUBELING_TEST_MARK') == self._mark
                if is_ours and process.status() != psutil.STATUS_ZOMBIE:
                    left.append(process)
        return left

    def assert_nothing_is_left(self) -> None:
        """After SIGKILL the clean-up ends a moment later than the command. After any other end it is complete."""
        if self.wait() == -signal.SIGKILL:
            until_sync(self.processes_left, lambda left: not left, every_s=0.1)
        assert self.processes_left() == [], self.output()
        assert list(self.temporary.iterdir()) == [], self.output()


@contextlib.contextmanager
def started(
    arguments: Sequence[str],
    folder: Path,
    *,
    env: Mapping[str, str] | None = None,
    prefix: Sequence[str] = (),
    output: int | None = None,
) -> Iterator[Command]:
    """Run Python with these arguments, behind `prefix`. Whatever is left of it is killed after the block.

    output: a descriptor for both streams, instead of the file that `Command.output` reads.
    """
    with (folder / 'output').open('ab') as log:
        command = Command([*prefix, sys.executable, *arguments], folder, env or {}, log if output is None else output)
    try:
        yield command
    finally:
        command.process.kill()
        command.process.wait()
        for process in command.processes_left():
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
