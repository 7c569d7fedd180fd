"""Runs a command in this process's place: it has the terminal, gets the signals and decides the exit code."""

import os
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from kcore.terminal import SIGNAL_EXIT_BASE

FROM_KEYS = frozenset({signal.SIGINT, signal.SIGQUIT})
FORWARDED_SIGNALS = FROM_KEYS | {signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2}
AWAITED = FORWARDED_SIGNALS | {signal.SIGCHLD}
SI_KERNEL = 0x80
"""The `si_code` of a signal from the terminal. Source: sigaction(2) of Linux."""


def exit_on_signals() -> None:
    """Make the forwarded signals raise SystemExit until the command starts.

    Ignored signals stay ignored, as `nohup` expects.
    """
    signal.signal(signal.SIGCHLD, lambda *_: None)  # POSIX may discard a blocked signal that has no handler
    for number in FORWARDED_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda received, _: sys.exit(SIGNAL_EXIT_BASE + received))


def run(argv: Sequence[str], environment: Mapping[str, str], started: Callable[[int], None]) -> int:
    """Run the command and return its exit code.

    Signals stay blocked, so that the cleanup can finish. Raises OSError.
    """
    pid = start(argv, environment)
    started(pid)
    return wait(pid)


def start(argv: Sequence[str], environment: Mapping[str, str]) -> int:
    """Block AWAITED, start the command, and return its id. Raises OSError."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
    ignored_by_python = signal.SIGPIPE, signal.SIGXFSZ
    return os.posix_spawnp(argv[0], list(argv), environment, setsigmask=mask, setsigdef=ignored_by_python)


def wait(pid: int, send: Callable[[int], None] | None = None, *, any_child: bool = False) -> int:
    """Pass signals on to a child until it ends, and return its exit code. The caller has blocked AWAITED.

    send:       passes a signal on in another way.
    any_child:  whether to reap all other children that end meanwhile.
    """
    send = send or partial(os.kill, pid)
    while (ended := os.waitpid(-1 if any_child else pid, os.WNOHANG))[0] != pid:
        if ended[0]:
            continue
        number, from_terminal = _next_signal()
        if number in FORWARDED_SIGNALS and not (number in FROM_KEYS and from_terminal):  # the command got Ctrl-C itself
            send(number)
    code = os.waitstatus_to_exitcode(ended[1])
    return code if code >= 0 else SIGNAL_EXIT_BASE - code


def _next_signal() -> tuple[int, bool]:
    if not hasattr(signal, 'sigwaitinfo'):  # macOS
        return signal.sigwait(AWAITED), os.isatty(0)
    info = signal.sigwaitinfo(AWAITED)
    return info.si_signo, info.si_code == SI_KERNEL
