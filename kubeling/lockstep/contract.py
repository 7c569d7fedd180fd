"""What a test and a monitor exchange: a plan at the start, the monitor's reports, and a clock in shared memory."""

import mmap
import signal
from collections.abc import Callable, Sequence
from typing import Literal, NamedTuple

NS_PER_SECOND = 10**9
API_HOST = '127.255.0.1'
"""The address under which a pod knows the API server."""
WAKE_SIGNAL = signal.SIGUSR1
"""The signal by which the test tells the monitor that a deadline has come."""

NOW_SLOT = 0
"""The cluster's monotonic time. The test writes it."""
LAST_READING_SLOT = 1
"""The latest monotonic time that the command has read. Each reading is READING_NS after the one before, or later."""
WALL_OFFSET_SLOT = 2
"""The wall time minus the monotonic time. The test writes it."""
DEADLINE_SLOT = 3
"""The earliest time at which a wait of the command ends, or NEVER. The monitor writes it."""
NEVER = 1 << 62
READING_NS = 1_000
SLOT_BYTES = 8192
"""The shared memory has slots of this size. The first holds the clock, and each other the arguments of one thread."""
MEMORY_BYTES = 16_384 * SLOT_BYTES

Topic = Literal[
    'monitor',
    'started',
    'failed',
    'untraced',
    'limit',
    'thread',
    'suspended',
    'gone',
    'bound',
    'dialled',
    'refused',
    'own cluster',
    'exited',
]
"""The first item of a report, which is a JSON list on one line."""
Report = Callable[[Topic, object], None]


class MonitorPlan(NamedTuple):
    """What a monitor runs."""

    argv: list[str]
    env: dict[str, str]
    traced_env: dict[str, str]
    """Variables that are added or replaced if the command can be traced."""
    virtual: bool
    hostname: str
    """The pod's host name. Without one, the command has the machine's name, files and network."""
    paths: dict[str, str]
    """The machine's path for each path in the pod. The longest match counts."""
    api_port: int
    dns_port: int = 0
    own_servers: Sequence[tuple[str, int]] = ()
    """The servers of the user's own cluster, which the command must not reach."""
    door: int = 0
    """The descriptor of a door to the guard of private addresses; 0 if no cluster has any."""
    covers: dict[str, str] | None = None
    """The file that the command gets in place of each of the user's kubeconfigs."""


class SharedMemory:
    """The memory that the test, the monitor and the command share."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.bytes = mmap.mmap(descriptor, MEMORY_BYTES)
        self.clock = memoryview(self.bytes).cast('q')
        """Times in nanoseconds, at the indexes NOW_SLOT, LAST_READING_SLOT, WALL_OFFSET_SLOT and DEADLINE_SLOT."""

    def time(self) -> int:
        """The command's monotonic time."""
        return max(self.clock[NOW_SLOT], self.clock[LAST_READING_SLOT])

    def close(self) -> None:
        self.clock.release()
        self.bytes.close()
