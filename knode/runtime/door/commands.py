"""Run one command in the root of an image, without a pod or a shim.

The calling process takes the shim's part: it mounts, and reaps all of its children. So call these functions in a fork.
A `spec` is a container in the form of `ContainerSpec.to_json`.
"""

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from knode.runtime.shim import accounts, child, keyrings, mounts, rootfs
from knode.runtime.shim.contract import TRIAL_COMMAND
from knode.runtime.shim.namespaced import NamespaceSandbox
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from knode.runtime.shim.sandbox import ShimSandbox, StartError

__all__ = [
    'TRIAL_COMMAND',
    'Exit',
    'ImageRefusal',
    'RefusalCause',
    'StartError',
    'accounts',
    'enter_root',
    'open_layers',
    'run_here',
    'run_traced',
    'run_with_network',
    'tracing_refusal',
]

_STANDARD_STREAMS = (0, 1, 2)
_SIGNAL_BASE = 128
"""A command that a signal has ended gets this plus the signal's number as its exit code, as in a shell."""


class Exit(NamedTuple):
    """How a command has ended."""

    code: int
    refused_calls: Sequence[str] = ()
    """The system calls that it made, and that the tracer could not emulate."""


def enter_root(spec: dict[str, Any]) -> None:
    """Make the container's image and mounts the root directory of this process, which also leaves its keyrings.

    Raises StartError.
    """
    try:
        rootfs.enter(spec, tty=False)
    except mounts.MountError as e:
        raise StartError(str(e)) from e
    keyrings.leave(privileged=spec['privileged'])


def open_layers(layers: Sequence[str], empty: Path) -> int:
    """Mount a stack of layers read-only, and return a descriptor of its root. empty: a directory for the mount."""
    return next(mounts.separate([{'source': str(empty), 'sub_path': '', 'layers': layers}]))


def run_here(spec: dict[str, Any]) -> Exit:
    """Run the container's command as its user, after `enter_root`. Raises StartError."""
    return Exit(_run(spec, NamespaceSandbox()))


@cache
def tracing_refusal() -> str:
    """Why this machine lets no process be traced; empty if it does. Children inherit the tracer's modules from here."""
    import knode.runtime.shim.traced  # noqa: F401, PLC0415 — no import works in a container
    from kcore.tracing.probe import why_not_traceable  # noqa: PLC0415 — a cached build needs no tracer

    return why_not_traceable()


def run_traced(
    spec: dict[str, Any], directory: str, *, network: dict[str, Any] | None = None, guarded: bool = False
) -> Exit:
    """Run the container's command under a tracer of its own, and end all that it has started. Raises StartError.

    Its changes are left in the upper directory, as a plain layer with owners.
    directory:  where the tracer keeps its own files.
    network:    the settings of `knode.runtime.tracer.sockets.addresses.PodView`; None for the machine's network.
    guarded:    as for `knode.runtime.tracer.handle.Tracer`.
    """
    from knode.runtime.shim.traced import TracingSandbox  # noqa: PLC0415 — a cached build needs no tracer

    sandbox = TracingSandbox(directory, network, diff=True, guarded=guarded)
    try:
        code = _run(spec, sandbox)
        return Exit(code, [call for _, call in sandbox.tracer.read_reports()])
    finally:
        sandbox.close()
        with suppress(ChildProcessError):  # all have been killed, and none may write while the layer is packed
            while True:
                os.wait()


def run_with_network(
    directory: str,
    network: Mapping[str, Any],
    covers: Mapping[str, str],
    start: Callable[[], NoReturn],
    wait: Callable[[int], int],
) -> int:
    """Call `start` in a child that has a traced pod's network, but the caller's user, files and processes.

    Returns what `wait` returns for the child, and ends all that the child has started. Raises OSError.
    covers: by path, the file that the child sees there.
    """
    from knode.runtime.tracer.handle import Tracer  # noqa: PLC0415 — a cached build needs no tracer
    from knode.runtime.tracer.settings import Mount, Settings  # noqa: PLC0415

    shown = [Mount(source, target, read_only=True) for target, source in covers.items()]
    settings = Settings((), f'{directory}/upper', shown, host_pids=True, host_ipc=True, host_network=True, owners=False)
    user = os.geteuid()
    group = os.getegid()
    groups = os.getgroups()
    cwd = os.getcwd()
    tracer = Tracer(directory, network)
    try:
        command = os.fork()
        if command == 0:
            code = 1
            try:
                tracer.enter('command', settings._replace(hostname=os.uname().nodename))
                os.setgroups(groups)
                os.setgid(group)
                os.setuid(user)
                os.chdir(cwd)
                start()
            except SystemExit as e:
                code = e.code if isinstance(e.code, int) else code
            except OSError as e:
                print(f'cannot start the command under a tracer: {e.strerror}', file=sys.stderr)
            finally:
                os._exit(code)
        return wait(command)
    finally:
        tracer.close()


def _run(spec: dict[str, Any], sandbox: ShimSandbox) -> int:
    """Start the command, and reap orphans until it has ended. Returns its exit code."""
    command = child.spawn(spec, _STANDARD_STREAMS, sandbox, tty=False).pid
    ended, status = os.wait()
    while ended != command:
        ended, status = os.wait()
    if os.WIFSIGNALED(status):
        return _SIGNAL_BASE + os.WTERMSIG(status)
    return os.WEXITSTATUS(status)
