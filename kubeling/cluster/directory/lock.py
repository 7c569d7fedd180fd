"""One command at a time changes a cluster."""

import contextlib
from collections.abc import Callable, Iterator

from kcore import filelocks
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
    notice = f'another command works on {layout.data}; waiting for it'
    with filelocks.locked(layout.data / started.LOCK_FILE, wait=wait, on_wait=lambda: say(notice)) as fd:
        if starts:
            started.add(layout.data, env)
        keep_out_of_git(layout.data, env)
        yield fd
