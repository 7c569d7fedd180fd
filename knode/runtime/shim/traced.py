"""The sandbox that needs no privilege: a tracer shows each container its files and its user."""

import os
from collections.abc import Iterator, Mapping

from knode.node.linux import host, landlock
from knode.runtime.shim import cgroup_view, identity, mounts, rootfs
from knode.runtime.shim.contract import CONTROLLER_LIST
from knode.runtime.shim.sandbox import Spec
from knode.runtime.shim.users import Users
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Mount, Settings


class TracingSandbox:
    """A `ShimSandbox` with one tracer process, which is a child of the caller."""

    def __init__(self, directory: str, network: object = None, *, diff: bool = False, guarded: bool = False) -> None:
        """Start the tracer. See `Tracer` and `Settings` for the arguments. Raises OSError."""
        self.tracer = Tracer(directory, network, guarded=guarded)
        self._diff = diff

    def enter(self, spec: Spec, *, beside: int, tty: bool, report: int) -> None:
        if beside >= 0:
            self.tracer.enter(spec['id'])
            return
        if self._diff:  # a build: unlike a shim, it has the descriptors of its caller, and it starts no execs
            _close_at_exec()
            hide_abstract_sockets()
        self.tracer.enter(spec['id'], self._settings(spec))
        if spec['root']:
            for path in (*spec['root']['volumes'], spec['cwd']):
                if not os.access(path, os.F_OK):
                    os.makedirs(os.path.realpath(path))

    def become_user(self, spec: Spec, *, first: bool) -> dict[str, int]:
        if spec.get('no_new_privs'):  # again, now that the tracer sees it
            host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
        return identity.take(spec, Users())

    def before_exec(self, spec: Spec, program: str) -> None:
        """Nothing is checked, because the tracer finds each program and its loader in the container's own files."""

    def keep(self, spec: Spec, descriptors: Mapping[str, int]) -> None:
        """Nothing is stored, because the tracer knows each container."""

    def close(self) -> None:
        """Kill all traced processes, and wait for the tracer. Raises OSError if the tracer has failed."""
        self.tracer.close()

    def _masks(self) -> list[Mount]:
        """The mounts that cover what runc hides of /proc and /sys."""
        empty = self.tracer.empty_directory
        return [Mount(empty if os.path.isdir(path) else os.devnull, path, read_only=True) for path in rootfs.MASKED]

    def _settings(self, spec: Spec) -> Settings:
        root = spec['root']
        volumes = [*_limit_files(spec.get('cgroup_view')), *map(_volume, spec['mounts'])]
        if root:
            sysctls = [Mount(file, path) for path, file in root.get('sysctls', {}).items()]
            masks = [] if spec.get('privileged') or spec.get('unmasked') else self._masks()
            files = Settings(root['layers'], root['upper'], [*masks, *sysctls, *volumes], writable=root['volumes'])
        elif spec.get('layer'):
            files = Settings((), spec['layer']['directory'], volumes, layer_over_machine=True)
        else:
            files = Settings((), spec['staging'], volumes)
        return files._replace(
            hostname=spec['hostname'],
            read_only_root=spec['read_only_root'],
            share_pids=bool(not root or spec.get('share_pids')),
            pids_of=spec.get('pids_of', ''),
            host_pids=bool(spec.get('host_pids')),
            host_ipc=bool(spec.get('host_ipc') and not spec.get('node_ipc')),
            node_ipc=spec.get('node_ipc', ''),
            private_node=bool(spec.get('private_node')),
            privileged=bool(spec.get('privileged')),
            host_network=bool(spec.get('host_network')),
            owners=bool(root),
            diff=self._diff,
        )


def hide_abstract_sockets() -> None:
    """Keep the caller and its descendants from the abstract sockets of others, if the kernel can. Raises OSError."""
    host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
    landlock.hide_abstract_sockets()


def _close_at_exec() -> None:
    """Pass on no descriptor but the standard streams. Raises OSError."""
    for fd in map(int, os.listdir('/proc/self/fd')):
        if fd > 2 and os.path.lexists(f'/proc/self/fd/{fd}'):  # that of the listing is closed again
            os.set_inheritable(fd, False)


def _volume(mount: Spec) -> Mount:
    """The tracer's form of a driver's mount. Its descriptor stays open until the exec. Raises OSError, MountError."""
    target = mounts.normal_target(mount['target'])
    if target == '/':
        raise mounts.MountError(f'mount path "{target}" is the root of the container')
    if mount.get('layers'):
        return Mount('/' + mount['sub_path'], target, read_only=True, layers=mount['layers'])
    source = mounts.open_beneath(mount['source'], mount['sub_path'], within=mount.get('within', ''))
    path = os.readlink(f'/proc/self/fd/{source}')
    if mount.get('is_resolved') and path.lower() != mount['source'].lower():  # some file systems ignore the case
        # A pod has put a link on the path since the agent has resolved it.
        raise mounts.MountError(f'the host path of "{target}" has changed while it was mounted')
    names = ('notes', 'no_exec', 'has_data', 'group', 'users', 'is_device')
    optional = {name: mount[name] for name in names if name in mount}
    return Mount(path, target, mount['read_only'], descriptor=source, **optional)


def _limit_files(view: cgroup_view.View) -> Iterator[Mount]:
    """The mounts that show a container its limits. Files are mounted singly, so their directory keeps its type."""
    if not view or not view['files']:
        return
    names = os.listdir(view['files'])
    if CONTROLLER_LIST in names:
        names.remove(CONTROLLER_LIST)
        yield Mount(f'{view["files"]}/{CONTROLLER_LIST}', '/proc/cgroups', read_only=True)
    for line in host.read_file('/proc/self/cgroup').decode().splitlines():
        _, hierarchy, group = line.split(':', 2)
        if hierarchy not in (view['hierarchies'] or ['']):
            continue
        shown = [name for name in names if not hierarchy or name.partition('.')[0] in hierarchy.split(',')]
        # Programs look at the hierarchy's top, or in the group that /proc/self/cgroup names.
        directories = {os.path.realpath(f'{cgroup_view.ROOT}/{hierarchy}{below}') for below in ('', group)}
        for directory in filter(os.path.isdir, directories):
            yield from (Mount(f'{view["files"]}/{name}', f'{directory}/{name}', read_only=True) for name in shown)
