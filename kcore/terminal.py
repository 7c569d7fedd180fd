"""What a command does when its terminal closes: it cleans up as at Ctrl-C, or it finishes its work."""

import signal
import sys
from types import FrameType

from kcore import output

SIGNAL_EXIT_BASE = 128
"""Shells report this plus the signal's number as the exit code of a signalled command."""


class Terminal:
    """Takes charge of the process's standard streams, which it outlives, and of SIGHUP, which acts like Ctrl-C."""

    def __init__(self) -> None:
        self._hung_up = False
        output.outlive_readers()
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as under `nohup`
            signal.signal(signal.SIGHUP, self._interrupt)

    def exit_code(self, code: int) -> int:
        """The exit code of a command that has returned `code`. A command whose output was lost has not succeeded."""
        lost = output.loss()
        if self._hung_up:
            return SIGNAL_EXIT_BASE + signal.SIGHUP
        if lost is None or code != 0:
            return code
        if isinstance(lost, BrokenPipeError):
            return SIGNAL_EXIT_BASE + signal.SIGPIPE
        print(f'error: standard output could not be written: {lost.strerror}', file=sys.stderr)
        return 1

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        """Act as at Ctrl-C, but only once: the shell and the kernel each send the signal."""
        if self._hung_up:
            return
        self._hung_up = True
        if not callable(signal.getsignal(signal.SIGINT)):  # a script starts its background jobs without Ctrl-C
            raise KeyboardInterrupt
        signal.raise_signal(signal.SIGINT)


def defer_hangup() -> None:
    """Let this process, and those that it starts, go on when the terminal closes."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})


def heed_hangup() -> None:
    """Undo `defer_hangup`, as before a wait without a limit. A hangup that has happened meanwhile takes effect now."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})
