"""Measures how much a member waits for a processor, so that a busy machine causes no elections.

A starved leader sends its heartbeats late, and an election would only bring another starved member. So the leader
stretches the election timeout as a long link does: see `HeartbeatTimer.schedule_next`.
"""

from kcore.env import Env

SAMPLE_S = 0.25
"""The shortest time over which the waits are averaged."""
HALF_LIFE_S = 5.0
"""How soon a past wait is forgotten. Load comes in bursts, and the timeout must be long before the next one begins."""


class Starvation:
    """The waits of the event loop's thread."""

    def __init__(self, env: Env) -> None:
        self._env = env
        self._sampled_at = env.clock.monotonic()
        self._waited_s = env.processes.run_queue_s()
        self._share = 0.0

    def share(self) -> float:
        """The share of its time, from 0 to 1, for which the thread has lately waited for a processor."""
        now = self._env.clock.monotonic()
        passed_s = now - self._sampled_at
        if passed_s >= SAMPLE_S:
            waited_s = self._env.processes.run_queue_s()
            latest = min(1.0, (waited_s - self._waited_s) / passed_s)
            self._share = max(latest, self._share * 0.5 ** (passed_s / HALF_LIFE_S))
            self._sampled_at = now
            self._waited_s = waited_s
        return self._share
