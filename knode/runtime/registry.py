"""The drivers of a node, by the handler that a RuntimeClass names. Adding one is its module and a line here."""

from kcore.env import Env
from knode.network.traced import AnyNetworks
from knode.runtime.cgroups import Cgroups
from knode.runtime.driver import RuntimeDriver
from knode.runtime.process import ProcessDriver
from knode.runtime.simulated import SimulatedDriver


def make_drivers(
    env: Env, cgroups: Cgroups | None = None, networks: AnyNetworks | None = None, *, traced: bool = False
) -> dict[str, RuntimeDriver]:
    drivers: list[RuntimeDriver] = [ProcessDriver(env, cgroups, networks, traced=traced), SimulatedDriver(env)]
    return {d.name: d for d in drivers}
