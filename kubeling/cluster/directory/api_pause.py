"""Keep the API servers of a data directory stopped while its store is exchanged.

The request is a lock on a file, so it also ends when the requesting process is killed.
"""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator

from kcore import filelocks
from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout, Role

FILE = 'run/pause'
ROLES: tuple[Role, ...] = ('coordinator', 'api')
"""The clients of the store."""
POLL_S = 0.05
STOP_S = 60.0


def is_requested(layout: Layout) -> bool:
    try:
        with filelocks.locked(layout.data / FILE, os.O_RDONLY, shared=True, wait=False):
            return False
    except OSError as e:
        return isinstance(e, BlockingIOError)


@contextlib.asynccontextmanager
async def held(layout: Layout, env: Env) -> AsyncIterator[None]:
    """Keep the API servers stopped during the block. Raises ClusterError."""
    env.disk.mkdir((layout.data / FILE).parent)
    with filelocks.locked(layout.data / FILE):
        for supervisor in supervisors.of(layout, env).values():
            supervisor.send_signal(signal.SIGCHLD)  # only wakes it
        deadline = env.clock.monotonic() + STOP_S
        while any(running_process(layout, c.name, env) for c in all_components(layout) if c.role in ROLES):
            if env.clock.monotonic() > deadline:
                raise ClusterError(f'the API server did not stop within {STOP_S:g} s; stop the cluster and try again.')
            await asyncio.sleep(POLL_S)
        yield
