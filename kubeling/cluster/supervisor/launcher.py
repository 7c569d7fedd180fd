"""Starts a program of a control plane as a child that cannot outlive this process.

The supervisor starts upstream's programs with it, and so do the twin, the benchmarks and the chaos script.
"""

import os
import signal
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from kubeling.cluster.directory.logs import STDERR
from kubeling.cluster.directory.processes import redirect
from kubeling.cluster.forks import die_with_parent
from kubeling.cluster.supervisor.child import detach, fork

CANNOT_RUN = 126
"""The exit code of a child whose program cannot be executed, as in a shell."""


def launch(command: Sequence[str | Path], log: Path, directory: Path) -> int:
    """Start a program in a working directory and in a session of its own. Returns the id of its process.

    The caller reaps the process. Linux kills it when the calling thread ends.

    command:  the program's path, and its arguments.
    """
    return fork(log.stem, directory, partial(_execute, command, log, directory))


def _execute(command: Sequence[str | Path], log: Path, directory: Path) -> int:
    """In the forked child: become the program. If that fails, the log's last line says why."""
    # Not SIGTERM, because an API server whose store has gone takes long to obey it.
    die_with_parent(os.getppid(), signal.SIGKILL)
    detach()
    redirect(log)
    program = Path(command[0]).absolute()
    try:
        directory.mkdir(mode=0o700, exist_ok=True)
        os.chdir(directory)
        os.execve(program, (program, *command[1:]), _environment())  # noqa: S606 — the user has chosen the program
    except OSError as e:
        os.write(STDERR, os.fsencode(f'cannot run {program}: {e.strerror}\n'))
        return CANNOT_RUN


def _environment() -> dict[str, str]:
    """The programs' environment. An HTTP proxy of the user's would get the API server's calls to nodes and webhooks."""
    return {name: value for name, value in os.environ.items() if not name.lower().endswith('_proxy')}
