"""Keeps a server with a wrong clock from harming the other machines.

Its API server would refuse their tokens and issue useless ones, so their balancers avoid it. Its controllers would
start CronJobs and end deadlines for the whole cluster, so its manager does not run. The coordinator compares the
clocks, and tells the supervisor through a file.
"""

from collections.abc import Mapping
from pathlib import Path

from kcore.ages import SKEW_S
from kcore.env import Env
from kubeling.cluster.settings.layout import Layout

Offsets = Mapping[str, float]
"""By the URL of each server that has answered: how many seconds its clock is ahead of this machine's."""


def skewed(offsets: Offsets) -> set[str]:
    """The servers whose clock disagrees with this machine's. Either may be the wrong one."""
    return {url for url, offset_s in offsets.items() if abs(offset_s) > SKEW_S}


def is_outvoted(offsets: Offsets, servers: int) -> bool:
    """Whether most servers are ahead of this machine, or most are behind. The middle clock is never outvoted."""
    ahead = sum(offset_s > SKEW_S for offset_s in offsets.values())
    behind = sum(offset_s < -SKEW_S for offset_s in offsets.values())
    return max(ahead, behind) > servers // 2


def record(layout: Layout, env: Env, *, wrong: bool) -> None:
    if not wrong:
        env.disk.remove(_file(layout))
    elif not is_wrong(layout, env):
        env.disk.replace(_file(layout), b'', sync=False)


def is_wrong(layout: Layout, env: Env) -> bool:
    return env.disk.exists(_file(layout))


def _file(layout: Layout) -> Path:
    return layout.data / 'run' / 'wrong-clock'
