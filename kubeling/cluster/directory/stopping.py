"""End processes of a local cluster: SIGTERM, then SIGKILL after a deadline."""

import contextlib
import signal
from collections.abc import Callable, Iterable, Mapping

import psutil

from kcore.env import Env
from kubeling.cluster.directory.processes import running_process, wait_for_exit
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import PROGRAMS, Layout, Role

STOP_GRACE_S: Mapping[Role, float] = {
    'manager': 10.0,
    'node': 20.0,
    'api': 10.0,
    'store': 10.0,
    'coordinator': 5.0,
    'simulator': 5.0,
    'registry': 5.0,
    'bridge': 2.0,
    **dict.fromkeys(PROGRAMS, 3.0),
}
"""The time between SIGTERM and SIGKILL at an orderly stop, by role."""


def stop_leftovers(layout: Layout, names: Iterable[str], env: Env) -> int:
    """End components that outlived a killed supervisor; how many there were."""
    left = [process for name in names if (process := running_process(layout, name, env)) is not None]
    stop(left, max(STOP_GRACE_S.values()), lambda text: None)
    return len(left)


def stop(
    processes: list[psutil.Process],
    timeout_s: float,
    say: Callable[[str], None],
    more_s: Callable[[], float] = lambda: 0.0,
) -> None:
    """Send SIGTERM, and SIGKILL to those that still run after a time. Raises ClusterError if that is refused.

    more_s:  asked when the time is over: how much longer it may take.
    """
    try:
        for number in (signal.SIGTERM, signal.SIGCONT):  # a stopped process handles no signal
            for process in processes:
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.send_signal(number)
        slow = wait_for_exit(processes, timeout_s)
        for process in wait_for_exit(slow, more_s()) if slow else ():
            say(f'process {process.pid} did not stop in time and is killed')
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
                wait_for_exit([process], timeout_s)
    except psutil.AccessDenied as e:
        raise ClusterError(f'process {e.pid} belongs to another user, who has to stop it.') from None
