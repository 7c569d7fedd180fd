"""Ties the processes and the temporary files of a script to its command, however that command ends.

    args = parser.parse_args()
    guard.begin('chaos')
    with guard.on_stop(print_result_so_far):
        ...

The code that starts a process or makes a temporary directory needs no care, because `begin` makes three processes:

| process | its part |
|---|---|
| the command | is what the shell waits for. It passes signals on to the keeper. |
| the keeper | has a session of its own, so no signal for the command's group reaches it. It adopts all orphans. |
| the script | returns from `begin` and does the work. Its TMPDIR is a new directory. |

After SIGINT, SIGTERM or SIGHUP the script prints its result so far and exits, without unwinding its stack. When the
script has ended, or the command was killed, the keeper kills all its descendants and removes the directory. If the
keeper is killed, the command does that.

Only Linux lets a process adopt orphans. Elsewhere they are found by a variable that they inherit. There the script
also starts its program anew, because the system libraries of macOS may crash in a fork without exec.
"""

import atexit
import contextlib
import errno
import os
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType
from typing import NoReturn

import psutil

from kcore import output
from kcore.env.openfiles import raise_open_files
from kcore.terminal import SIGNAL_EXIT_BASE
from knode.node.linux import host
from kubeling.cluster.directory.processes import call_oneself
from tests.lab import leftovers

STOPS = frozenset((signal.SIGINT, signal.SIGTERM, signal.SIGHUP))
AT_ONCE = signal.SIGQUIT
"""The signal that ends a script and its processes without a result.

On Linux, the kernel sends it to the keeper when the command dies.
"""
HANDLED = frozenset((*STOPS, AT_ONCE, signal.SIGTSTP, signal.SIGCHLD))
GRACE_S = 90.0
"""How long a script may take to print its result after a signal."""
ECHO_S = 1.0
"""The time within which signals count as one, because `timeout` signals the command and then its group."""
RETRY_S = 0.05
TICK_S = 1.0
"""The interval at which the keeper looks whether the command lives, and repeats a stop.

Python misses a signal that comes just before a blocking call.
"""
RESUMED_VARIABLE = 'KUBELING_GUARD_DIRECTORY'
"""Tells a script that has started anew that it is guarded already, and names its temporary directory."""


@dataclass
class _Script:
    """What the script's process does at a signal."""

    last_steps: list[Callable[[], object]] = field(default_factory=list)
    wind_down: Callable[[], object] | None = None
    stopped: bool = False


_script = _Script()
_resumed_in = os.environ.pop(RESUMED_VARIABLE, '')  # at once, before a module copies the environment for its children


def begin(name: str) -> Path:
    """Guard the rest of this program, and return the machine's temporary directory, for files that are to stay.

    Call it once, after the arguments are parsed and before any thread is started. It returns in a child process.
    The code before the call may run twice.
    """
    sys.stdout.flush()
    output.outlive_readers()
    lasting = Path(tempfile.gettempdir())
    directory = _resumed_in or str(_fork_script(name))
    os.environ['TMPDIR'] = tempfile.tempdir = directory
    _handle_stops()
    atexit.register(_fail_if_output_was_lost, name)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, HANDLED)
    raise_open_files()  # a load of a thousand connections needs more than a login shell allows
    return lasting


def _fork_script(name: str) -> Path:
    """Make the three processes. In the script, whose signals are still blocked, return its temporary directory."""
    signal.pthread_sigmask(signal.SIG_BLOCK, HANDLED)
    directory = Path(tempfile.mkdtemp(prefix='kubeling-')).resolve()
    directory.chmod(0o711)  # some servers run as other users
    command = psutil.Process()
    inherited = command.children()  # such as the `tee` of `> >(tee log)`
    _adopt_orphans()
    keeper = os.fork()
    if keeper:
        code = _relay(keeper)
        leftovers.remove(name, directory, spared=inherited)
        _exit(code)
    os.setsid()
    _adopt_orphans()
    if sys.platform == 'linux':
        host.prctl(host.PR_SET_PDEATHSIG, AT_ONCE)
    script = os.fork()
    if script:
        _keep(name, command.pid, script, directory)
    os.setpgid(0, 0)
    if sys.platform != 'linux':
        variables = {**os.environ, RESUMED_VARIABLE: str(directory), leftovers.mark_of(directory): '1'}
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], variables)
    return directory


def _adopt_orphans() -> None:
    if sys.platform == 'linux':
        host.prctl(host.PR_SET_CHILD_SUBREAPER, 1)


def _keep_pending(*numbers: signal.Signals) -> None:
    """Give signals a handler, so that `sigwait` sees them. macOS drops ignored ones, even if they are blocked."""
    for number in numbers:
        signal.signal(number, lambda *_: None)


@contextlib.contextmanager
def on_stop(step: Callable[[], object]) -> Iterator[None]:
    """Call `step` before the script exits, if a signal stops it during the block. Inner blocks come first.

    It runs in a signal handler, while the rest of the main thread stands still.
    """
    _script.last_steps.append(step)
    try:
        yield
    finally:
        _script.last_steps.remove(step)


@contextlib.contextmanager
def winding_down(ask: Callable[[], object]) -> Iterator[None]:
    """During the block a signal only calls `ask`, and the script goes on. It then has GRACE_S to end by itself."""
    _script.wind_down = ask
    try:
        yield
    finally:
        _script.wind_down = None


def stopped() -> bool:
    """Whether a signal has asked the script to stop, so that its result is partial."""
    return _script.stopped


def _relay(keeper: int) -> int:
    """In the command: pass signals on until the keeper has ended, and return its exit code."""
    heeded = {number for number in HANDLED if signal.getsignal(number) is not signal.SIG_IGN}  # think of `nohup`
    _keep_pending(signal.SIGCHLD)
    while (code := _reap(keeper)) is None:
        number = signal.sigwait(heeded | {signal.SIGCHLD})
        if number != signal.SIGCHLD:
            os.kill(keeper, number)
        if number == signal.SIGTSTP:
            os.kill(os.getpid(), signal.SIGSTOP)
            os.kill(keeper, signal.SIGCONT)
    return code


def _keep(name: str, command: int, script: int, directory: Path) -> NoReturn:
    """In the keeper: wait for the end of the script, and remove what it has left."""
    call_oneself('keeper', directory)  # a `pkill -f` with the script's name then spares this process
    code, stop = _supervise(script, command)
    is_clean = leftovers.remove(name, directory)
    if stop is None:
        _exit(code or int(not is_clean))
    result = 'the result is partial' if code is not None else 'there is no result'
    cause = f'stopped by {stop.name}' if os.getppid() == command else 'the command was killed'
    print(f'{name}: {cause}, so {result}.', file=sys.stderr)
    _exit(SIGNAL_EXIT_BASE + stop)


def _supervise(script: int, command: int) -> tuple[int | None, signal.Signals | None]:
    """Wait for the script. Returns its exit code, or None if it must be killed, and the signal that stopped it."""
    awaited = HANDLED | {signal.SIGCONT, signal.SIGALRM}
    signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    _keep_pending(*awaited)
    signal.setitimer(signal.ITIMER_REAL, TICK_S, TICK_S)  # macOS has no wait for a signal with a timeout
    stop = None
    stopped_at = 0.0
    is_paused = False
    while (code := _reap(script)) is None:
        number = signal.Signals(signal.sigwait(awaited))
        if number == AT_ONCE or os.getppid() != command:
            return None, stop or AT_ONCE
        if number == signal.SIGALRM and stop is not None:
            if time.monotonic() > stopped_at + GRACE_S:
                break
            os.kill(script, stop)
        elif number in STOPS and stop is None:
            stop = number
            stopped_at = time.monotonic()
            os.kill(script, number)
        elif number == signal.SIGINT and time.monotonic() > stopped_at + ECHO_S:
            break
        elif number == signal.SIGTSTP or (number == signal.SIGCONT and is_paused):
            is_paused = number == signal.SIGTSTP
            with contextlib.suppress(ProcessLookupError, PermissionError):  # it has no group yet, or has ended
                os.killpg(script, signal.SIGSTOP if is_paused else signal.SIGCONT)
    return code, stop


def _reap(child: int) -> int | None:
    """Reap the children that have ended. Returns the exit code of `child`, as a shell gives it, if it is among them."""
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == 0:
            return None
        if pid == child:
            code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else SIGNAL_EXIT_BASE - code


def _handle_stops() -> None:
    """In the script: install the signal handlers. A forked helper gets the earlier ones back."""
    earlier = {number: signal.signal(number, _stop) for number in STOPS}

    def restore() -> None:
        while earlier:
            signal.signal(*earlier.popitem())

    os.register_at_fork(after_in_child=restore)


def _stop(number: int, _frame: FrameType | None) -> None:
    if _script.stopped:
        return
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    except RuntimeError:  # the signal has interrupted a write, and a stream cannot be entered twice
        threading.Timer(RETRY_S, os.kill, (os.getpid(), number)).start()
        return
    _script.stopped = True
    if _script.wind_down is not None:
        _script.wind_down()
        return
    for step in _script.last_steps[::-1]:
        try:
            step()
        except Exception:  # the other steps are still due
            traceback.print_exc()
    _exit(SIGNAL_EXIT_BASE + number)


def _fail_if_output_was_lost(name: str) -> None:
    """Exit with 1 if output was lost, as on a full disk. A reader that has left is no failure."""
    error = output.loss()
    if error is not None and error.errno not in (errno.EPIPE, errno.EIO):
        print(f'{name}: the output is incomplete: {error.strerror}', file=sys.stderr)
        _exit(1)


def _exit(code: int) -> NoReturn:
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)
