"""Runs a command that finds the test's kubeconfig at `~/.kube/config`; see `kubeling.guard.home`.

The command gets a parent of its own, which passes on its signals and its exit code, and answers the filter's calls.
In the test's process each of those would wait for the interpreter's lock. Where Yama restricts ptrace, only an ancestor
may read a call's path, so the parent also adopts the command's orphans.

The invariant: no process of the command outlives this parent, without which it could open no file.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple, NoReturn

from kcore.covers import COVER_VARIABLE
from kubeling.cluster.access import foreground
from kubeling.guard.addresses import launcher, outside, routing
from kubeling.guard.home import links
from kubeling.guard.home.cover import Cover
from kubeling.guard.own import GUARD_VARIABLE, OwnCluster

NOT_EXECUTABLE = 126
_ROOT = str(Path(__file__).parents[3])
_PARENT = f'import sys; sys.path.append({_ROOT!r}); from kubeling.cluster.access.covered import main; main()'
_PR_SET_CHILD_SUBREAPER = 36


class _Plan(NamedTuple):
    files: dict[str, str]
    """Those of a `Cover`."""
    home: str
    """The folder for a substitute home."""
    door: int
    """The descriptor of a door to the guard of private addresses; 0 if no cluster has any."""
    signals_group: bool
    path: list[str]
    """The caller's `sys.path`."""


class Line(NamedTuple):
    """What to start in a command's place."""

    argv: list[str]
    descriptors: tuple[int, ...] = ()
    """Those that it must inherit."""


@contextmanager
def command(argv: Sequence[str], cover: Cover | None, home: Path, *, signals_group: bool = False) -> Iterator[Line]:
    """The line that runs a command under a cover, if there is one. It can be started during the block.

    home:           becomes the command's home folder where no filter can be used; see `links.keep_new_entries`.
    signals_group:  whether the new process, which leads a group, passes its signals on to all of that.
    """
    if cover is None:
        yield Line(list(argv))
        return
    with ExitStack() as cleanup:
        door = launcher.new_door()
        descriptors = (cleanup.enter_context(door).fileno(),) if door else ()
        plan = _Plan(cover.files, str(home), door.fileno() if door else 0, signals_group, sys.path)
        yield Line([sys.executable, '-I', '-S', '-c', _PARENT, json.dumps(plan), *argv], descriptors)


def main() -> NoReturn:
    outside.leave()
    foreground.exit_on_signals()
    plan = _Plan(*json.loads(sys.argv[1]))
    argv = sys.argv[2:]
    sys.path += filter(os.path.isabs, plan.path)
    launcher.install()
    if plan.door:
        os.set_inheritable(plan.door, False)
        routing.set_outer(socket.socket(fileno=plan.door))
    cover = Cover(plan.files)
    unprivileged: Mapping[str, None] = {}
    try:
        obstacle = _obstacle(argv[0])
        if not obstacle:
            unprivileged = _filter(cover)
            obstacle = _trial(cover)
        environment = _with_links(cover, Path(plan.home), obstacle) if obstacle else _with_cover(cover)
        pid = foreground.start(argv, environment)
    except OSError as e:
        _say(f'cannot run {argv[0]}: {e.strerror}.')
        os._exit(NOT_EXECUTABLE)
    code = foreground.wait(pid, _signal_group if plan.signals_group else None, any_child=True)
    if not obstacle:
        _end_orphans()
    if code and unprivileged:
        _say(
            f'{", ".join(unprivileged)} got no privileges, because of the filter that hides your ~/.kube/config. '
            f'If the command has failed for that, set {launcher.SETUID_VARIABLE}=1. See `kctl help own-cluster`.'
        )
    os._exit(code)


def _obstacle(program: str) -> str:
    """Why the command must start without the filter; empty if it need not."""
    if sys.platform != 'linux':
        return 'only Linux can hide it in your own'
    if os.environ.get(launcher.SETUID_VARIABLE):
        return f'{launcher.SETUID_VARIABLE} is set'
    return f'{program} needs privileges' if launcher.gains_privileges(shutil.which(program) or '') else ''


def _filter(cover: Cover) -> Mapping[str, None]:
    """Let the filter cover the files. Returns the programs that it will have denied their privileges."""
    from kcore.tracing import system  # noqa: PLC0415 — Linux only
    from kubeling.guard.home.calls import FileCalls  # noqa: PLC0415

    system.call('prctl', _PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    calls = FileCalls(cover)
    launcher.add_calls(calls.rules, calls.answer)
    return calls.unprivileged


def _trial(cover: Cover) -> str:
    """Why the filter covers no file on this machine; empty if it does."""
    file, own = next(iter(cover.files.items()))
    argv = ['/bin/sh', '-c', '[ /proc/self/fd/3 -ef "$1" ] 3< "$0"', file, own]
    quiet = subprocess.DEVNULL
    failed = subprocess.call(argv, stdin=quiet, stdout=quiet, stderr=quiet)  # noqa: S603
    return 'this machine allows no filter that hides it in your own' if failed else ''


def _with_cover(cover: Cover) -> dict[str, str]:
    os.environ[COVER_VARIABLE] = json.dumps(cover.files)  # also for the programs that leave the filter
    if GUARD_VARIABLE in os.environ:
        os.environ[GUARD_VARIABLE] = OwnCluster.from_json(os.environ[GUARD_VARIABLE]).without(cover.files).to_json()
    return dict(os.environ)


def _with_links(cover: Cover, home: Path, obstacle: str) -> dict[str, str]:
    environment = links.with_other_home(os.environ, cover, home)
    if environment.get('HOME') == str(home):
        _say(
            f'HOME is a folder of links without your ~/.kube/config, because {obstacle}. '
            'Some programs follow no links: write `find ~/folder/` with the last slash.'
        )
    return environment


def _signal_group(number: int) -> None:
    os.killpg(0, number)
    signal.sigwait([number])  # this process's own


def _end_orphans() -> None:
    """End the processes that the command has left under the filter."""
    with suppress(ChildProcessError):
        os.waitpid(-1, os.WNOHANG)  # raises if there is none
        import psutil  # noqa: PLC0415 — few commands leave any

        from kcore.tracing.system import status_field  # noqa: PLC0415
        from kubeling.cluster.directory.processes import stop_trees  # noqa: PLC0415

        own = status_field(os.getpid(), b'Seccomp_filters')
        for number in (signal.SIGTERM, signal.SIGKILL):
            children = psutil.Process().children()
            stop_trees((one for one in children if status_field(one.pid, b'Seccomp_filters') > own), number)


def _say(text: str) -> None:
    print(f'kubeling: {text}', file=sys.stderr, flush=True)
