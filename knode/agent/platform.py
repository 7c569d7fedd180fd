"""The parts of an agent that depend on its machine. `knode.agent.simulated_machine` replaces them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from knode.images.store import ImageStore
from knode.logs.directory import LogDirectory
from knode.node.status import Machine
from knode.node.thresholds import Level
from knode.pods.checkpoint import Checkpoints
from knode.pods.stats.collector import ReadHost, read_host
from knode.runtime.driver import RuntimeDriver

if TYPE_CHECKING:
    from knode.runtime.node_root import NodeRoot


@dataclass(frozen=True, slots=True)
class Platform:
    """The runtime drivers, stores and measurements that an agent gets from its real or simulated machine."""

    machine: Machine
    drivers: Mapping[str, RuntimeDriver]
    images: ImageStore
    checkpoints: Checkpoints
    read_host: ReadHost = read_host
    disk_level: Callable[[], Level] | None = None
    """A function that measures a simulated disk; None to measure the real file system and process table."""
    root: Path | None = None
    """The directory that stands for `/` in host paths."""
    log_directory: LogDirectory | None = None
    node_root: NodeRoot | None = None
