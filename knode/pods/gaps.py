"""Decides which gaps a container has. See `kcore.contracts.gaps`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kcore.contracts.gaps import Gap
from kcore.contracts.programs import is_stand_in
from knode.node.linux.userns import Ids
from knode.runtime.driver import Capabilities, Limits
from knode.runtime.facts import Facts

GAP_OF_EVENT: Mapping[str, Gap] = {
    'SecurityNotEnforced': Gap.SECURITY_CONTEXT,
    'SysctlNotSet': Gap.SECURITY_CONTEXT,
    'MountOptionsIgnored': Gap.SECURITY_CONTEXT,
    'FilesWithoutOwner': Gap.FILE_PERMISSIONS,
    'SharedFiles': Gap.ISOLATION,
    'SharedNetwork': Gap.ISOLATION,
    'SharedProcesses': Gap.ISOLATION,
    'MountPathUnavailable': Gap.ISOLATION,
    'DeviceEditsIgnored': Gap.DEVICES,
    'ReadOnlyNotEnforced': Gap.DEVICES,
}
"""The reasons of a pod's Events that stand for a gap."""


def gaps_of(facts: Facts, limits: Limits, can: Capabilities) -> Iterator[Gap]:
    """The gaps that follow from how a container runs."""
    if can.simulated:
        yield Gap.SIMULATED_PODS  # this includes all the others
        return
    if is_stand_in(facts.image_id):
        yield Gap.STAND_INS
    elif facts.own_root and can.ids is Ids.SINGLE:
        yield Gap.FILE_PERMISSIONS
    enforced = can.controllers if facts.cgroups else ()
    if limits.cpu_milli and 'cpu' not in enforced:
        yield Gap.CPU_LIMITS
    if limits.memory_bytes and 'memory' not in enforced:
        yield Gap.MEMORY_LIMITS
