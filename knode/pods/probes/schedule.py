"""When a probe runs. Pure.

A kubelet has a ticker for each probe, which starts with the pod. A tick is skipped while the container does not count
as running, is within its initial delay, or waits for its startup probe. So the first probe comes up to a period later
than its initial delay says. The time that a probe takes does not move the ticks.

A container that is not ready also has its readiness probed at each sync of its pod, and that restarts the ticker. One
sync follows the container's start, and another comes a second later.
Source: pkg/kubelet/prober/worker.go, and UpdatePodStatus in prober_manager.go.
"""

import math

SECOND_SYNC_S = 1.0
"""The time between the two syncs that follow a container's start."""
ROUNDING_S = 0.5
"""How much too early a tick may be for the initial delay, on average: a kubelet rounds the container's start down."""


def tick_after(moment: float, origin: float, period_s: float) -> float:
    """The first tick later than `moment`, of a ticker that was started at `origin`."""
    passed = math.floor(max(0.0, moment - origin) / period_s)
    return origin + (passed + 1) * period_s


def first_run(now: float, delayed_until: float, origin: float, period_s: float) -> float:
    """The time of a probe's first run, by a ticker that was started at `origin`. It is never within the delay."""
    tick = tick_after(max(now, delayed_until - ROUNDING_S), origin, period_s)
    return max(tick, delayed_until)


def first_readiness_run(now: float, delayed_until: float, period_s: float) -> float:
    """The time of the first readiness probe of a container that counts as started from `now` on."""
    if delayed_until <= now:
        return now
    second_sync = now + SECOND_SYNC_S
    if delayed_until <= second_sync:
        return second_sync
    return first_run(now, delayed_until, second_sync, period_s)
