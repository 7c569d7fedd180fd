"""Runs a function in a child process, which may change its user ids, namespaces and root directory.

A child ends with its parent, and its mounts end with it. So a build that is killed leaves only files.
"""

from __future__ import annotations

import json
import os
import select
import signal
from collections.abc import Callable
from typing import Any, NoReturn

from kcore import linux
from knode.node.linux import host, userns
from knode.runtime.shim import kernel
from kubeling.build.errors import BuildError, DamagedCache, at


def isolated(ids: userns.Ids, work: Callable[[], Any], output: Callable[[bytes], None] | None = None) -> Any:
    """What `work` returns as root of the containers' user namespace, with mounts of its own. Raises BuildError.

    output:  gets what the child and its descendants write to their standard output and error.
    """

    def enter() -> None:
        userns.enter(ids)
        kernel.unshare(kernel.CLONE_NEWNS)
        kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
        os.umask(0o022)

    return _fork(work, enter, 0, output)


def forked(work: Callable[[], Any], namespaces: int = 0) -> Any:
    """What `work` returns in a child with these new namespaces. The result must fit JSON. Raises BuildError."""
    return _fork(work, lambda: None, namespaces, None)


def _fork(
    work: Callable[[], Any], enter: Callable[[], None], namespaces: int, output: Callable[[bytes], None] | None
) -> Any:
    result = linux.memory_file('result')
    parent = kernel.open_process(os.getpid())
    pipe = os.pipe() if output else ()
    pid = kernel.fork_into(namespaces) if namespaces else os.fork()
    if pid == 0:
        _be_child(work, enter, result, parent, pipe)
    try:
        for fd in (parent, *pipe[1:]):
            os.close(fd)
        while output and pipe and (data := os.read(pipe[0], 1 << 16)):
            output(data)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    except BaseException:  # after SIGTERM the child ends its own child and waits for it
        os.kill(pid, signal.SIGKILL if namespaces else signal.SIGTERM)
        raise
    finally:
        for fd in pipe[:1]:
            os.close(fd)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        os.lseek(result, 0, os.SEEK_SET)
        text = host.read_all(result)
    if code:
        raise BuildError(f'a process of the builder ended with {f"signal {-code}" if code < 0 else f"code {code}"}')
    answer = json.loads(text)
    if 'error' in answer:
        kind = DamagedCache if answer.get('damaged') else BuildError
        raise kind(answer['error'])
    return answer['value']


def _be_child(
    work: Callable[[], Any], enter: Callable[[], None], result: int, parent: int, pipe: tuple[int, ...]
) -> NoReturn:
    code = 1
    try:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends it to the parent too
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        if pipe:
            for number, fd in enumerate((os.open(os.devnull, os.O_RDONLY), pipe[1], pipe[1])):
                os.dup2(fd, number)
            os.close(pipe[0])
        try:
            with at(0):
                enter()
                host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)  # a change of ids would clear it
                watch = select.poll()
                watch.register(parent)
                if watch.poll(0):
                    os._exit(code)
                _RESULT[:] = [result]
                answer = {'value': work()}
        except BuildError as e:
            answer = {'error': str(e), 'damaged': isinstance(e, DamagedCache)}
        except Exception as e:
            answer = {'error': f'unexpected {type(e).__name__}: {e}'}
        host.write_all(result, json.dumps(answer).encode())
        code = 0
    finally:
        os._exit(code)


_RESULT: list[int] = []
"""In a child, the descriptor to which its result goes."""


def close_inherited() -> None:
    """Close what a child has of its parents' files, except its standard streams. Raises OSError."""
    kernel.close_descriptors(but=_RESULT)
