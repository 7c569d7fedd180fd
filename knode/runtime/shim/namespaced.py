"""The sandbox that isolates containers by the kernel's namespaces and mounts."""

from collections.abc import Mapping

from knode.node.linux import kernel
from knode.runtime.shim import (
    adoption,
    devices,
    host_paths,
    identity,
    interpreter,
    keyrings,
    machine_layer,
    mounts,
    own_ids,
    rootfs,
)
from knode.runtime.shim.sandbox import Spec, StartError
from knode.runtime.shim.users import Users

SYS_PTRACE = 19
"""The capability with which a path of the container could lead through /proc/PID/root to the files of the shim."""
MAP_FILES = (21, 40)
"""SYS_ADMIN and CHECKPOINT_RESTORE, with which a command could be one of our libraries in /proc/self/map_files."""


class NamespaceSandbox:
    """A `ShimSandbox` for a process that is root, at least of its user namespace."""

    def __init__(self) -> None:
        self.users = Users()
        self.kept_open: list[int] = []
        """Further descriptors that a process of an image needs until its exec."""

    def enter(self, spec: Spec, *, beside: int, tty: bool, report: int) -> None:
        if spec.get('own_mounts'):
            _arrange_mounts(spec, beside, tty=tty)
        devices.reopen_null_input()
        if spec.get('root') or spec.get('layer'):  # a program of the machine keeps its user's
            keyrings.leave(privileged=spec['privileged'])
        if spec.get('root'):  # no link of /proc may lead out of the container
            kernel.suspend_capabilities(SYS_PTRACE)
            namespaces = (*self.users.namespaces.values(), *spec.get('own_ids', ())[:1])
            kernel.close_descriptors(but=(report, *namespaces, *self.kept_open))

    def become_user(self, spec: Spec, *, first: bool) -> dict[str, int]:
        if first and spec.get('adopts') and spec['uid']:
            adoption.adopt(spec['mounts'], spec['uid'], spec['adopts'])
        if spec.get('own_ids'):
            own_ids.enter(spec['own_ids'], first=first)
        return identity.take(spec, self.users)

    def before_exec(self, spec: Spec, program: str) -> None:
        if spec.get('root'):
            kernel.suspend_capabilities(*MAP_FILES)
            if not interpreter.IS_READ_ONLY and interpreter.leads_out(program):
                raise StartError(f'exec: "{spec["argv"][0]}": a link of /proc leads out of the container')

    def keep(self, spec: Spec, descriptors: Mapping[str, int]) -> None:
        if 'namespace' in descriptors:
            self.users.keep(identity.key(spec), descriptors['namespace'])


def _arrange_mounts(spec: Spec, beside: int, *, tty: bool) -> None:
    if beside >= 0:
        own_groups = spec['root'] or spec.get('cgroup_view')
        kernel.join(beside, kernel.CLONE_NEWNS | (kernel.CLONE_NEWCGROUP if own_groups else 0))
    elif spec['root']:
        rootfs.enter(host_paths.confine(spec), tty=tty)
    elif spec.get('layer'):
        machine_layer.enter(spec)
    else:
        mounts.mount_all(
            spec['mounts'],
            str(spec['staging']),
            read_only_root=bool(spec.get('read_only_root')),
            own_proc=bool(spec['own_proc']),
            groups=spec.get('cgroup_view'),
            hidden_pods=spec.get('hidden_pods', ''),
        )
