"""Fork and exec of one container (or exec session), with the failure texts that Kubernetes users know.

The child reports a failure before `exec` through a close-on-exec socket, so that the parent learns of it without
guessing from an exit code. The texts are those of runc, without the layers above it.
"""

import errno
import fcntl
import json
import os
import resource
import signal
import socket
import stat
import termios
from collections.abc import Sequence
from typing import Any, NamedTuple

from knode.node.linux import host
from knode.node.linux.passing import receive_with_fds, send_with_fds
from knode.runtime.shim import identity, mounts
from knode.runtime.shim.client import RECEIVE_BYTES
from knode.runtime.shim.sandbox import ShimSandbox, Spec, StartError

INIT_KILLED = 'container init was killed (memory limit too low?)'
EXEC_KILLED = 'the container is ending, or the command was killed'
"""Why an exec command has vanished before its start. The kernel kills it when the container's first process exits."""
NOT_STARTED = 128
"""The exit code of a container whose process could not be started, as containerd reports it."""
EXEC_FAILED = 1
"""The exit code of a process whose program was found, but could not be executed, as in runc 1.1."""


class Started(NamedTuple):
    """A child of the shim."""

    pid: int
    """The pid in the shim's PID namespace."""
    host_pid: int
    """The pid in the machine's PID namespace."""
    resolved: dict[str, Any]
    """Fields of the spec that only the image's files could tell: see `identity.of_image`."""
    listener: int
    """The descriptor of seccomp notifications that the sandbox has returned, or -1."""


def spawn(spec: Spec, stdio: Sequence[int], sandbox: ShimSandbox, *, tty: bool, beside: int = -1) -> Started:
    """Start `spec` (a driver's ContainerSpec as JSON; only argv, env and cwd must be there).

    stdio:   three descriptors for the child; all its other descriptors are close-on-exec.
    beside:  the process descriptor of a running container to join; -1 for a container's first process.
    Raises:  StartError with the text for people.
    """
    report, child_report = socket.socketpair()
    parent = os.getpid()
    is_exec = beside >= 0
    with report:
        try:
            pid = os.fork()
            if pid == 0:
                _become(spec, stdio, sandbox, report=child_report, parent=parent, tty=tty, beside=beside)
        except OSError as e:
            if is_exec and e.errno == errno.ENOMEM:  # the error of a PID namespace whose first process has ended
                raise StartError(f'unable to start container process: {EXEC_KILLED}') from e
            raise StartError(f'unable to start container process: fork: {e.strerror}') from e
        finally:
            child_report.close()
        text = b''
        fds = list[int]()
        while (part := receive_with_fds(report, RECEIVE_BYTES))[0]:
            text = text + part[0]
            fds = fds + part[1]
    ready, _, problem = text.partition(b'\n')
    if problem or not ready:
        for fd in fds:
            os.close(fd)
        os.waitpid(pid, 0)
        why = problem.decode(errors='replace') or (EXEC_KILLED if is_exec else INIT_KILLED)
        raise StartError(f'unable to start container process: {why}')
    host_pid, resolved, names = json.loads(ready)
    descriptors = dict(zip(names, fds, strict=False))
    sandbox.keep({**spec, **resolved}, descriptors)
    return Started(pid, host_pid, resolved, descriptors.get('listener', -1))


def _become(
    spec: Spec,
    stdio: Sequence[int],
    sandbox: ShimSandbox,
    *,
    report: socket.socket,
    parent: int,
    tty: bool,
    beside: int,
) -> None:
    """Set up the forked child and exec; never returns. It reports one line of JSON, then the reason of any failure."""
    try:
        host_pid = int(os.readlink('/proc/self'))
        os.setsid()
        for target, fd in enumerate(stdio):
            os.dup2(fd, target)
        if tty:
            fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        host.default_signals()
        os.umask(0o022)
        _enter_cgroups(spec)
        _limit(spec)
        _enter(spec, sandbox, beside=beside, tty=tty, report=report.fileno())
        _change_directory(str(spec['cwd']))  # as the agent's user: the pod's directory is closed to others
        resolved, descriptors = _take_identity(spec, sandbox, first=beside < 0)
        if parent != 1:
            _end_with(parent)
        send_with_fds(report, json.dumps([host_pid, resolved, [*descriptors]]).encode(), *descriptors.values())
        defaults = (resolved or spec).get('default_env', {}) | ({'TERM': 'xterm'} if tty else {})
        _exec(spec, sandbox, defaults | spec['env'])
    except StartError as e:
        _fail(report, str(e))
    except ValueError as e:  # a NUL in a path
        _fail(report, f'invalid argument: {e}')
    except BaseException as e:
        _fail(report, f'{type(e).__name__}: {e}')
    finally:
        os._exit(NOT_STARTED)


def _fail(report: socket.socket, why: str) -> None:
    report.sendall(f'\n{why}'.encode(errors='replace'))


def _end_with(parent: int) -> None:
    """Make the container die with the shim. If the shim leads a PID namespace, the kernel does so anyway.

    Call it last, because a change of user clears the setting.
    """
    host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() not in {parent, 0}:  # a tracer shows 0, and itself ends with the shim
        os._exit(NOT_STARTED)


def _text(e: OSError) -> str:
    return (e.strerror or str(e)).lower()


def _enter_cgroups(spec: Spec) -> None:
    for path in spec.get('cgroups') or ():
        try:
            host.write_file(path, '0')
        except OSError as e:
            raise StartError(f'entering control group {os.path.dirname(path)}: {_text(e)}') from e


def _limit(spec: Spec) -> None:
    for name, pair in (spec.get('rlimits') or {}).items():
        kind = getattr(resource, name)
        hard = resource.getrlimit(kind)[1]
        # What we have been given ourselves cannot be exceeded.
        soft, hard = pair if hard == resource.RLIM_INFINITY else [min(n, hard) for n in pair]
        resource.setrlimit(kind, (soft, hard))
    adj = spec.get('oom_score_adj')
    if adj is not None:
        try:
            host.write_file('/proc/self/oom_score_adj', str(adj))
        except OSError as e:
            if e.errno not in (
                errno.EACCES,
                errno.EPERM,
                errno.ENOENT,
            ):  # lowering needs privilege; the rest is a fault
                raise
    if spec.get('no_new_privs'):
        host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)


def _enter(spec: Spec, sandbox: ShimSandbox, *, beside: int, tty: bool, report: int) -> None:
    try:
        sandbox.enter(spec, beside=beside, tty=tty, report=report)
    except mounts.MountError as e:
        raise StartError(f'error mounting volumes: {e}') from e
    except OSError as e:
        where = f'{e.filename}: ' if e.filename else ''
        raise StartError(f'error mounting volumes: {where}{_text(e)}') from e


def _take_identity(spec: Spec, sandbox: ShimSandbox, *, first: bool) -> tuple[dict[str, Any], dict[str, int]]:
    """Switch to the container's user, and return the results of `identity.of_image` and `become_user`."""
    try:
        resolved = identity.of_image(spec) if spec.get('root') and first else {}
        return resolved, sandbox.become_user({**spec, **resolved}, first=first)
    except LookupError as e:
        raise StartError(str(e)) from e
    except OSError as e:
        raise StartError(f'setting up user: {_text(e)}') from e


def _change_directory(cwd: str) -> None:
    try:
        os.chdir(cwd)
    except OSError as e:
        raise StartError(f'chdir to cwd ("{cwd}") failed: {_text(e)}') from e


def _exec(spec: Spec, sandbox: ShimSandbox, env: dict[str, str]) -> None:
    argv = list(spec['argv'])
    name = argv[0]
    if spec.get('root'):
        identity.take_file_access(spec)
    if '/' in name:
        path = name
        _check(path)
    else:
        path = _look_up(name, env.get('PATH', ''))
    sandbox.before_exec(spec, path)
    try:
        os.execve(path, argv, env)  # noqa: S606 — running what the pod says is the purpose
    except OSError as e:
        why = _text(e)
    except ValueError:  # a NUL in an argument
        why = 'invalid argument'
    # runc has reported the start by now, so this is an exit of the process, with its cause in the log.
    os.write(2, f'exec {path}: {why}\n'.encode(errors='replace'))
    os._exit(EXEC_FAILED)


def _look_up(name: str, search: str) -> str:
    for folder in search.split(':'):
        path = f'{folder or "."}/{name}'
        # What is not there is no exception to `access`; the first one in a fork costs 60 µs.
        if os.access(path, os.X_OK, effective_ids=True) and stat.S_ISREG(os.stat(path).st_mode):
            if not path.startswith('/'):  # Go's exec.ErrDot
                raise StartError(f'exec: "{name}": cannot run executable found relative to current directory')
            return path
    raise StartError(f'exec: "{name}": executable file not found in $PATH')


def _check(path: str) -> None:
    try:
        mode = os.stat(path).st_mode
    except FileNotFoundError as e:
        raise StartError(f'exec: "{path}": stat {path}: no such file or directory') from e
    except OSError as e:
        raise StartError(f'exec: "{path}": stat {path}: {_text(e)}') from e
    if stat.S_ISDIR(mode):
        raise StartError(f'exec: "{path}": is a directory')
    if not os.access(path, os.X_OK, effective_ids=True):
        raise StartError(f'exec: "{path}": permission denied')
