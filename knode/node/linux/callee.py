"""The child's side of `asroot`: becomes root of the containers' user namespace, calls a function, reports the outcome.

As a program it reads the call from standard input. It uses only the standard library, for a quick start.
"""

import json
import os
import pickle
import select
import signal
import sys
from collections.abc import Callable
from typing import NoReturn

if __name__ == '__main__':
    sys.path += [os.path.abspath(f'{__file__}/../../../..'), *json.loads(sys.stdin.buffer.readline())]

from knode.node.linux import host, userns

_result_fds: list[int] = []


def become_root(ids: userns.UserIdMode, result_fd: int) -> None:
    """Enter the user namespace, and end with the parent, which reads the pipe `result_fd`. Raises OSError."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends it to the parent too
    userns.enter(ids)
    host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)  # a change of ids would clear it
    pipe = select.poll()
    pipe.register(result_fd, select.POLLERR)
    if pipe.poll(0):  # the parent has ended already
        os._exit(1)


def serve(ids: userns.UserIdMode, work: Callable[[], object], result_fd: int) -> NoReturn:
    """Call a function as root, write its outcome to a pipe, and exit.

    The outcome is JSON and no pickle, because the child handles the files and programs of untrusted images.
    """
    code = 1
    try:
        _result_fds[:] = [result_fd]
        try:
            become_root(ids, result_fd)
            outcome = {'value': work()}
        except OSError as e:
            path = os.fsdecode(e.filename) if isinstance(e.filename, str | bytes | os.PathLike) else None
            outcome = {'errno': e.errno, 'message': e.strerror or str(e), 'path': path}
        except Exception as e:
            outcome = {'error': type(e).__name__, 'message': str(e)}
        host.write_all(result_fd, json.dumps(outcome).encode())
        code = 0
    finally:
        os._exit(code)


def needed_descriptors() -> list[int]:
    """The descriptors that a forked function must leave open, so that its outcome reaches the parent."""
    return list(_result_fds)


if __name__ == '__main__':
    wanted_ids, function = pickle.load(sys.stdin.buffer)  # noqa: S301 — from the parent
    serve(wanted_ids, function, sys.stdout.fileno())
