"""Builds the parts of one simulated host from a seed."""

import random
import uuid
from collections.abc import Callable
from typing import NamedTuple

from kcore.env.simulated.disk import SimDisk
from kcore.env.simulated.loop import SimClock
from kcore.env.simulated.net import SimNetwork, Switch
from kcore.env.simulated.processes import NoProcesses


class HostParts(NamedTuple):
    """The fields of a simulated host's `Env`, in their order."""

    clock: SimClock
    rng: random.Random
    disk: SimDisk
    net: SimNetwork
    processes: NoProcesses
    new_uid: Callable[[], str]


def host_parts(seed: int, name: str, clock: SimClock, switch: Switch) -> HostParts:
    """The parts of the host `name`, which shares the clock and the network switch with other hosts."""
    rng = random.Random(f'{seed}/{name}')  # noqa: S311 — a simulation must be predictable
    return HostParts(clock, rng, SimDisk(rng), SimNetwork(switch, name), NoProcesses(), lambda: _uid(rng))


def single_host_parts(seed: int) -> HostParts:
    """The parts of the host 127.0.0.1, with a clock and a network of its own."""
    return host_parts(seed, '127.0.0.1', SimClock(), Switch(random.Random(seed)))  # noqa: S311


def _uid(rng: random.Random) -> str:
    return str(uuid.UUID(int=rng.getrandbits(128), version=4))
