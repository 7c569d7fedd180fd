"""Decides which gaps a container has. See `kcore.contracts.gaps`."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath

from kcore.contracts.gaps import Gap
from kcore.contracts.programs import is_stand_in, needs_machine
from knode.node.linux.userns import UserIdMode
from knode.pods.cases import GapCase
from knode.runtime.driver import Capabilities, ContainerSpec, Limits
from knode.runtime.facts import AttemptFacts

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
_SURROGATE = re.compile('[\udc80-\udcff]')
"""Stands for a byte that is not UTF-8."""


def gaps_of(facts: AttemptFacts, limits: Limits, can: Capabilities) -> Iterator[Gap]:
    """The gaps that follow from how a container runs."""
    if can.simulated:
        yield Gap.SIMULATED_PODS  # this includes all the others
        return
    if is_stand_in(facts.image_id):
        yield Gap.STAND_INS
    elif facts.own_root and can.ids is UserIdMode.SINGLE and not facts.checks_permissions:
        yield Gap.FILE_PERMISSIONS
    enforced = can.controllers if facts.cgroups else ()
    if limits.cpu_milli and 'cpu' not in enforced:
        yield Gap.CPU_LIMITS
    if limits.memory_bytes and 'memory' not in enforced:
        yield Gap.MEMORY_LIMITS


def cases_of(facts: AttemptFacts, limits: Limits, can: Capabilities) -> Iterator[GapCase]:
    """The cases of grouped gaps that follow from how a container runs."""
    if can.simulated:
        return
    if needs_machine(facts.image):
        yield GapCase.HOST_PROGRAM
    if limits.pod_pids and not (facts.cgroups and 'pids' in can.controllers):
        yield GapCase.PIDS_LIMIT


def cases_of_variables(declared: Mapping[str, str]) -> Iterator[GapCase]:
    """The cases that follow from a container's variables. declared: those of its pod and its image."""
    values = ''.join(declared.values())
    if not values.isascii() and _SURROGATE.search(values):
        yield GapCase.BINARY_VARIABLE


def has_files_below_image_volume(spec: ContainerSpec) -> bool:
    """Whether a volume shows files at a VOLUME of the image, where containerd mounts a new directory. Blocks."""
    for path in map(PurePosixPath, spec.root.volumes if spec.root else ()):
        above = [mount for mount in spec.mounts if path.is_relative_to(mount.target)]
        mount = max(above, key=lambda mount: len(PurePosixPath(mount.target).parts), default=None)
        if mount is None or path == PurePosixPath(mount.target):
            continue
        directory = PurePosixPath(mount.source, mount.sub_path, path.relative_to(mount.target))
        try:
            has_files = bool(os.listdir(directory))
        except OSError:  # it is missing, or a container has closed it to other users, as databases do
            has_files = os.path.isdir(directory)
        if has_files:
            return True
    return False
