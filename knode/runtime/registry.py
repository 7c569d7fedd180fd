"""The drivers of a node, by the handler that a RuntimeClass names. Adding one is its module and a line here."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kcore.env import Env
from knode.network.traced import AnyNetworks
from knode.runtime.cgroups import Cgroups
from knode.runtime.driver import RuntimeDriver
from knode.runtime.process import ProcessDriver
from knode.runtime.simulated import SimulatedDriver

DEFAULT = 'process'
"""The driver of pods without a RuntimeClass."""


def make_drivers(
    env: Env, cgroups: Cgroups | None = None, networks: AnyNetworks | None = None, *, traced: bool = False
) -> dict[str, RuntimeDriver]:
    drivers: list[RuntimeDriver] = [ProcessDriver(env, cgroups, networks, traced=traced), SimulatedDriver(env)]
    return {d.name: d for d in drivers}


def features(drivers: Mapping[str, RuntimeDriver]) -> dict[str, Any]:
    """The runtime handlers (the nameless one first) and the features that the node's status lists."""
    handlers = {name: d.capabilities for name, d in {'': drivers[DEFAULT], **drivers}.items()}
    return {
        'runtimeHandlers': [
            {'name': n, 'features': {'recursiveReadOnlyMounts': can.has_mounts, 'userNamespaces': can.isolates_users}}
            for n, can in handlers.items()
        ],
        # An agent that cannot change groups cannot shed its own either.
        'features': {'supplementalGroupsPolicy': drivers[DEFAULT].capabilities.change_user},
    }
