"""The steps by which a container is described to its runtime driver, read from top to bottom.

Adding a feature of containers: one file beside this one, and one line here.
"""

from functools import partial

from knode.pods.host import NodeServices
from knode.pods.steps.block_devices import BlockDevices
from knode.pods.steps.command import Command
from knode.pods.steps.devices import Devices
from knode.pods.steps.image import FromImage
from knode.pods.steps.limits import ResourceLimits
from knode.pods.steps.names import Names
from knode.pods.steps.pages import Pages
from knode.pods.steps.privileges import privileges
from knode.pods.steps.processes import processes
from knode.pods.steps.shared_memory import SharedMemory
from knode.pods.steps.stand_in import StandIn
from knode.pods.steps.step import Step
from knode.pods.steps.surroundings import surroundings
from knode.pods.steps.sysctls import Sysctls
from knode.pods.steps.termination import termination
from knode.pods.steps.var_run import var_run
from knode.pods.steps.volumes import Mounts


def steps(host: NodeServices) -> tuple[Step, ...]:
    return (
        FromImage(host),
        privileges,
        partial(processes, host),
        partial(surroundings, host),
        StandIn(host),
        Command(host),
        ResourceLimits(host),
        Mounts(host),
        var_run,
        BlockDevices(host),
        Devices(host),
        Pages(host),
        SharedMemory(host),
        Names(host),
        termination,
        Sysctls(host),
    )
