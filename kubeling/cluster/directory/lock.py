"""One command at a time changes a cluster."""

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator

from kcore.env import Env
from kubeling.cluster.directory import started
from kubeling.cluster.directory.removal import keep_out_of_git, note_earlier
from kubeling.cluster.settings.layout import Layout


@contextlib.contextmanager
def exclusive_lock(
    layout: Layout, env: Env, say: Callable[[str], None] = lambda text: None, *, wait: bool = True, starts: bool = False
) -> Iterator[int]:
    """Take the lock for starting or changing a cluster, and yield it. A fork may keep it for longer.

    starts: the user makes or starts the cluster, and so trusts its directory.
    Raises BlockingIOError when it may not wait.
    """
    env.disk.mkdir(layout.data)
    note_earlier(layout.data, env)
    fd = os.open(layout.data / started.LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if not wait:
                raise
            say(f'another command works on {layout.data}; waiting for it')
            fcntl.flock(fd, fcntl.LOCK_EX)
        if starts:
            started.add(layout.data, env)
        keep_out_of_git(layout.data, env)
        yield fd
    finally:
        os.close(fd)
