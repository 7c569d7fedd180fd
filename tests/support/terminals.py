"""An interactive shell in a pseudo-terminal, which a test types into, reads and closes like a window."""

import contextlib
import os
import pty
import shlex
import subprocess
from collections.abc import Mapping, Sequence

import psutil

from tests.lab.waiting import until_sync
from tests.support.commands import HEEDING


class Window:
    def __init__(self, environment: Mapping[str, str]) -> None:
        self._window, terminal = pty.openpty()
        os.set_blocking(self._window, False)
        self._shown = b''
        self._is_open = True
        # Bash makes the terminal of its standard input the controlling terminal of its new session.
        self._shell = subprocess.Popen(
            [*HEEDING, 'bash', '--norc', '--noediting', '-i'],
            env={**environment, 'HISTFILE': ''},
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
            start_new_session=True,
        )
        os.close(terminal)

    def run(self, argv: Sequence[str]) -> None:
        self.type(shlex.join(argv) + '\n')

    def type(self, keys: str) -> None:
        os.write(self._window, keys.encode())

    def text(self) -> str:
        """All that the window has shown."""
        with contextlib.suppress(BlockingIOError):
            while self._is_open:
                self._shown += os.read(self._window, 65536)
        return self._shown.decode(errors='replace').replace('\r\n', '\n')

    def shows(self, *texts: str, after: int = 0) -> None:
        """Wait until each of the texts has been shown, behind the first `after` characters."""
        __tracebackhide__ = True
        until_sync(lambda: self.text()[after:], lambda shown: all(text in shown for text in texts), every_s=0.05)

    def processes(self) -> list[psutil.Process]:
        """The commands that the shell runs."""
        return psutil.Process(self._shell.pid).children()

    def close(self) -> None:
        """Close the window. The shell gets SIGHUP and passes it on, and every write to the terminal fails."""
        if self._is_open:
            self.text()
            self._is_open = False
            os.close(self._window)
            self._shell.wait()
