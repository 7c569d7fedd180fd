"""Terminates abandoned shims and their processes.

Irreversible: a process is killed by its pid and start time through a pidfd, or by the container's id in
`/proc/PID/environ`.
"""

import errno
import os
import select
import signal
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from kcore import linux
from knode.node.linux import host
from knode.runtime.shim.contract import CONTAINER_VARIABLE, TRACER_DIRECTORY
from knode.runtime.shim.liveness import is_copy
from knode.runtime.tracer.ipc_objects import remove_recorded

State = Mapping[str, Any]
POLL_S = 0.01


def end_all(states: Sequence[State], directories: Sequence[str | os.PathLike[str]] = ()) -> int:
    """Kill the shims that wrote these states and what they have left behind. Blocks until all is gone.

    directories:  those of their pods, in the same order. A copy of a running pod's directory is skipped.

    Returns how many processes were killed; those that the kernel ends with their PID namespace are not counted.
    """
    copied = [state for state, where in zip(states, directories, strict=False) if is_copy(state['pid'], where)]
    states = [state for state in states if state not in copied]
    count = sum(map(_end_shim, states))
    count += _kill_marked([c['id'] for state in states if not state.get('own_pids') for c in state['containers']])
    for directory in directories:  # a tracer records its IPC objects there
        remove_recorded(os.path.join(directory, TRACER_DIRECTORY))
    return count


def _end_shim(state: State) -> int:
    """Kill a shim and return how many processes were killed: none if its pid now belongs to another process."""
    if not state['start_ticks'] or host.start_ticks(state['pid']) != state['start_ticks']:
        return 0
    try:
        process = linux.open_process(state['pid'])
    except ProcessLookupError:  # it ended by itself just now, and its zygote left no zombie
        return 0
    except OSError as e:
        if e.errno != errno.ENOSYS:
            raise
        return _end_by_pid(state)
    try:
        if host.start_ticks(state['pid']) != state['start_ticks']:
            return 0
        linux.signal_process(process, signal.SIGKILL)
        ended = select.poll()
        ended.register(process, select.POLLIN)
        ended.poll()  # the first of a namespace ends after all others
    except ProcessLookupError:
        return 0
    finally:
        os.close(process)
    return 1


def _end_by_pid(state: State) -> int:
    """Do as `_end_shim`, on a kernel without pidfd, such as gVisor."""
    try:
        os.kill(state['pid'], signal.SIGKILL)
    except ProcessLookupError:
        return 0
    while host.start_ticks(state['pid']) == state['start_ticks']:
        select.select([], [], [], POLL_S)
    return 1


def _kill_marked(ids: Iterable[str]) -> int:
    """SIGKILL every process whose environment carries the mark of one of these containers. Returns how many.

    Repeats until a pass finds none, since a killed parent's children may have been forked during the pass.
    """
    marks = [f'{CONTAINER_VARIABLE}={i}\0'.encode() for i in ids]
    total = 0
    while marks:
        victims = [p for p in _pids() if any(m in host.environ(p) for m in marks) and host.start_ticks(p)]
        for pid in victims:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        if not victims:
            break
        total += len(victims)
    return total


def _pids() -> list[int]:
    return [int(name) for name in os.listdir('/proc') if name.isdigit()]
