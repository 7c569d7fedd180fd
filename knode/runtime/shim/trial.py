"""A program that tries a sandbox for `knode.runtime.choice`. It prints why the sandbox fails, or else nothing.

Its arguments are `tracing`, or `namespaces-cause IDS STORE POD CONTAINER`. POD and CONTAINER are requests in JSON,
which go through the code of a real shim. If the container starts, overlayfs is tried in STORE, unless that is empty.
The second form prints a line with the name of the cause, and then its detail.
"""

import json
import os
import signal
import sys
from collections.abc import Callable, Mapping
from typing import Any

sys.path.insert(0, os.path.abspath(f'{__file__}/../../../..'))

from knode.node.linux import host, kernel, userns
from knode.runtime.shim import pod, probe
from knode.runtime.shim.children import Children
from knode.runtime.shim.container import Container
from knode.runtime.shim.contract import TRIAL_COMMAND
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from knode.runtime.shim.sandbox import StartError


def _tracing_refusal() -> str:
    from knode.runtime.tracer.handle import why_not_traceable  # noqa: PLC0415 — most machines never load the tracer

    return why_not_traceable()


def _namespace_refusal(ids: str, store: str, request: str, spec: str) -> ImageRefusal | None:
    userns.enter(userns.UserIdMode(ids))
    _hide_mounts()
    try:
        _try_pod(json.loads(request), json.loads(spec))
    except StartError as e:
        return ImageRefusal(RefusalCause.NO_POD, str(e))
    why = probe.overlay_failure(store) if store else ''
    return ImageRefusal(RefusalCause.NO_OVERLAY, f'{store}: {why}') if why else None


def _hide_mounts() -> None:
    """Enter a mount namespace from which no mount passes to the machine. Raises OSError."""
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)


def _try_pod(request: dict[str, Any], spec: dict[str, Any]) -> None:
    """Do what an agent does: find out which features the kernel has, and start a pod with them. Raises StartError."""
    failures = _in_fork({'own_pids': True}, probe.look)
    if failures['mounts']:
        raise StartError(failures['mounts'])
    request |= {'own_pids': not failures['pids'], 'node_root': -1}
    _in_fork(request, lambda: _start_container(request, spec))


def _start_container(request: Mapping[str, Any], spec: dict[str, Any]) -> None:
    """Be the pod's shim, and start its container as far as the search for its command. Raises OSError, StartError."""
    # The pod's files are in memory. So none is left behind, and a full disk does not change a node's sandbox.
    _hide_mounts()
    kernel.mount('tmpfs', request['directory'], 'tmpfs')
    layers = spec['root']['layers'] if spec['root'] else ()
    for directory in (*request['memory'], *layers):
        os.mkdir(directory)
    pod.enter(request)
    null = os.open(os.devnull, os.O_RDWR)
    try:
        Children({}, Loop(), lambda _: None).start(Container.create(spec, 0), spec, (null, null, null), tty=False)
    except StartError as e:
        if TRIAL_COMMAND not in str(e):
            raise


def _in_fork(request: Mapping[str, Any], work: Callable[[], object]) -> Any:
    """Call a function in the namespaces of a new pod, and return its result, which must fit JSON. Raises StartError."""
    reader, writer = os.pipe()
    try:
        pid = pod.fork(request)
    except OSError as e:
        raise StartError(e.strerror) from e
    if pid == 0:
        try:
            os.write(writer, json.dumps(_outcome(work)).encode())
        except BaseException:
            sys.excepthook(*sys.exc_info())  # a bug: the parent finds no answer, and fails
        finally:
            os._exit(0)
    os.close(writer)
    answer = host.read_all(reader)
    _, status = os.waitpid(pid, 0)
    if os.WIFSIGNALED(status):  # a seccomp profile may kill instead of refusing
        raise StartError(f'its first process was killed by signal {os.WTERMSIG(status)}')
    outcome = json.loads(answer)
    if 'error' in outcome:
        raise StartError(outcome['error'])
    return outcome['result']


def _outcome(work: Callable[[], object]) -> dict[str, object]:
    try:
        return {'result': work()}
    except OSError as e:
        return {'error': e.strerror}
    except StartError as e:
        # The last two parts are the call and its error. Those before speak of volumes that the user does not have.
        return {'error': ': '.join(str(e).split(': ')[-2:])}


def _refusal(sandbox: str, *arguments: str) -> str:
    if sandbox == 'tracing':
        return _tracing_refusal()
    refusal = _namespace_refusal(*arguments)
    return '' if refusal is None else f'{refusal.cause.name}\n{refusal.detail}'


if __name__ == '__main__':
    host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)
    sys.stdout.write(_refusal(*sys.argv[1:]))
