"""The parts of an agent that depend on its machine. `knode.agent.simulated_machine` replaces them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web

from kcore.ip import families_of, ip_ranges
from knode.images.store import ImageStore, InUse
from knode.logs.directory import LogDirectory
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.linux.loopback import AddressMap
from knode.node.status import Machine
from knode.node.thresholds import SignalLevel
from knode.pods.checkpoint import Checkpoints
from knode.pods.stats.collector import ReadHost
from knode.runtime.driver import RuntimeDriver

if TYPE_CHECKING:
    from knode.network.traced import AnyNetworks
    from knode.runtime.node_root import NodeRoot


@dataclass(frozen=True, slots=True)
class Platform:
    """The runtime drivers, stores and measurements that an agent gets from its real or simulated machine."""

    machine: Machine
    drivers: Mapping[str, RuntimeDriver]
    images: ImageStore
    checkpoints: Checkpoints
    pool: AddressPool
    read_host: ReadHost | None = None
    disk_level: Callable[[], SignalLevel] | None = None
    """A function that measures a simulated disk; None to measure the real file system and process table."""
    root: Path | None = None
    """The directory that stands for `/` in host paths."""
    log_directory: LogDirectory | None = None
    node_root: NodeRoot | None = None
    networks: AnyNetworks | None = None
    """The pods' own networks; None if no pod has one."""
    address_map: AddressMap = field(default_factory=AddressMap)
    """The real addresses of traced pods."""
    image_routes: Callable[[InUse], Iterable[web.RouteDef]] = lambda _: ()
    """A function that gives the routes of the kubelet API for OCI images."""
    tasks: Mapping[str, Callable[[], Awaitable[object]]] = field(default_factory=dict)
    """The permanent tasks that only this kind of machine needs, by name."""


def address_pool(config: NodeConfig) -> AddressPool:
    if config.pod_network == 'private':
        return AddressPool(*ip_ranges(config.cluster_cidr))
    return AddressPool(families=families_of(config.cluster_cidr))
