"""Runs the command of a RUN in a container, with the root file system and the start of the node's runtime.

The container's first process is ours. It gives up all that it has of the machine, starts the command, and with one user
id traces it. The kernel ends whatever the command leaves behind together with that process.
"""

from __future__ import annotations

import fcntl
import os
import resource
import signal
import socket
import stat
import struct
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from knode.images.layers.overlay import FILES, WORK
from knode.node.linux import callee, host
from knode.runtime.shim import child, kernel, mounts, rootfs
from knode.runtime.shim.namespaced import NamespaceSandbox
from kubeling.build import tracer
from kubeling.build.actions import SCRIPTS
from kubeling.build.emulation import Emulation
from kubeling.build.errors import BuildError
from kubeling.build.forks import forked
from kubeling.build.layers import Stack, walk
from kubeling.build.owners import Owner, Owners, note
from kubeling.build.steps import Mount, Run

HOSTNAME = 'kubeling-build'
CAPABILITIES = [0, 1, 3, 4, 5, 6, 7, 8, 10, 18, 27, 29, 31]
"""Docker's default without NET_RAW, because the network is the machine's."""
_SET_INTERFACE_FLAGS = 0x8914
_UP = 1

Spec = dict[str, Any]


def mount_spec(source: Path, target: str, *, read_only: bool = False, **more: object) -> Spec:
    """A mount in the form that the runtime takes."""
    return {'source': str(source), 'target': target, 'read_only': read_only, 'sub_path': '', 'recursive': True, **more}


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What every RUN of a build gets."""

    secrets: Mapping[str, bytes] = field(default_factory=dict)
    proxies: Mapping[str, str] = field(default_factory=dict)
    hosts: Sequence[tuple[str, str]] = ()
    """More names for /etc/hosts, each with its address."""
    offline: bool = False

    @property
    def facts(self) -> object:
        """What a step's key covers of this. As in BuildKit, secrets, proxies and addresses do not count."""
        return [name for name, _ in self.hosts], self.offline


def run(step: Run, stack: Stack, draft: Path, prepared: list[Spec], around: Surroundings) -> dict[str, Owner]:
    """Run a step on the layers, with its changes going into the draft. Raises BuildError.

    Call it in a fork within `isolated`, with which its mounts end. Returns the new table of `Owners.links`.
    prepared:  its bind and cache mounts.
    """
    kernel.unshare(kernel.CLONE_NEWNS)
    empty = draft / 'empty'
    empty.mkdir()
    variables = {m.variable: around.secrets[m.id] for m in step.mounts if m.variable and m.id in around.secrets}
    root = {
        'layers': stack.directories or [str(empty)],
        'upper': str(draft / FILES),
        'work': str(draft / WORK),
        'volumes': (),
        'user': step.user,
        'merge_groups': not step.user.partition(':')[2],
    }
    spec = {
        'argv': step.argv,
        'env': {**around.proxies, **step.env, **{k: os.fsdecode(v) for k, v in variables.items()}},
        'cwd': step.cwd,
        'root': root,
        'mounts': [*_in_memory(step, stack.owners, draft, around), *prepared],
        'groups': (),
        'capabilities': CAPABILITIES,
        'seccomp': True,
        'own_proc': True,
        'privileged': False,
        'read_only_root': False,
    }
    offline = step.offline or around.offline
    namespaces = kernel.CLONE_NEWPID | kernel.CLONE_NEWUTS | kernel.CLONE_NEWIPC | kernel.CLONE_NEWNET * offline
    stubs, links = forked(partial(_be_first, spec, stack.owners, offline=offline), namespaces)
    top = str(draft / FILES)
    for name, before in reversed(stubs):  # mount points are no change; a parent may have become a link meanwhile
        with suppress(OSError):
            path = f'{top}/{name}'
            if _identity(path, stack.owners) == before:
                os.rmdir(path) if stat.S_ISDIR(before[0]) else os.unlink(path)
    return dict(links)


def _in_memory(step: Run, owners: Owners, draft: Path, around: Surroundings) -> list[Spec]:
    """The mounts that never reach a disk: secrets, tmpfs, and files that only this step sees."""

    def tmpfs(name: str, size_bytes: int = 0) -> Path:
        path = draft / name
        path.mkdir()
        kernel.mount('tmpfs', str(path), 'tmpfs', kernel.MS_NOSUID, f'size={size_bytes}' if size_bytes else '')
        return path

    def file(target: str, data: bytes, like: Mount | None = None, mode: int = 0o644) -> Spec:
        path = str(files / str(len(os.listdir(files))))
        host.replace_file(path, data, mode=like.mode if like else mode, sync=False)
        if like:
            os.chown(path, like.uid, like.gid) if owners.real else note(path, (like.uid, like.gid))
        return mount_spec(Path(path), target, read_only=bool(like))

    files = tmpfs('files')
    added = [f'{address}\t{name}' for name, address in around.hosts]
    hosts = (f'127.0.0.1\tlocalhost {HOSTNAME}', '::1\tlocalhost ip6-localhost ip6-loopback', *added, '')
    resolver = host.read_file('/etc/resolv.conf') if os.path.exists('/etc/resolv.conf') else b''
    made = [file('/etc/hosts', os.fsencode('\n'.join(hosts))), file('/etc/resolv.conf', resolver)]
    made.append(mount_spec(tmpfs('shm'), '/dev/shm'))  # noqa: S108 — the container's own
    if step.script:
        made.append(file(f'{SCRIPTS}/{step.script.name}', os.fsencode(step.script.text), mode=0o755))
    for number, mount in enumerate(step.mounts):
        if mount.kind == 'tmpfs':
            made.append(mount_spec(tmpfs(f'tmpfs-{number}', mount.size_bytes), mount.target, read_only=mount.read_only))
        elif mount.kind == 'secret' and mount.target and mount.id in around.secrets:
            made.append(file(mount.target, around.secrets[mount.id], mount))
    return made


def _identity(path: str, owners: Owners) -> list[int]:
    found = os.lstat(path)
    return [found.st_mode, found.st_dev, found.st_ino, *owners.of(path, '', found)]


def _be_first(spec: Spec, owners: Owners, *, offline: bool) -> tuple[list[Any], dict[str, Owner]]:
    """Returns the mount points that were made in the new layer, and the table of `Owners.links`."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # so the command cannot send it
    kernel.set_hostname(HOSTNAME)
    if offline:
        with socket.socket() as any_socket:
            fcntl.ioctl(any_socket, _SET_INTERFACE_FLAGS, struct.pack('16sH22x', b'lo', _UP))
    os.mkdir(spec['root']['upper'])
    upper = f'/proc/self/fd/{os.open(spec["root"]["upper"], os.O_PATH)}'
    try:
        rootfs.enter(spec, tty=False)
    except mounts.MountError as e:
        raise BuildError(str(e)) from e
    cwd = os.path.realpath(spec['cwd']) + '/'  # it stays, also if it has just been made
    stubs = [(name, _identity(f'{upper}/{name}', owners)) for name, _ in walk(upper) if not cwd.startswith(f'/{name}/')]
    kernel.close_descriptors(but=callee.needed_descriptors())
    kernel.hide_abstract_sockets()  # they come with the machine's network: X11, D-Bus
    host.write_file('/proc/self/comm', HOSTNAME)  # a command may stop all processes named python
    (attached, attach) = os.pipe()
    (problems, problem) = os.pipe()
    starter = os.fork()
    if starter == 0:
        os.close(attach)
        _start(spec, attached, problem, traced=not owners.real)
    os.close(problem)
    links: dict[str, Owner] = {}
    if owners.real:
        os.close(attach)
        while (ended := os.wait())[0] != starter:
            pass
        status = ended[1]
    else:
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        calls = Emulation(owners.links)
        follower = tracer.Tracer(calls, starter)
        os.close(attach)
        status = follower.follow()
        links = calls.links()
    if status:
        raise BuildError(host.read_all(problems).decode(errors='replace') or 'the command was killed')
    return stubs, links


def _start(spec: Spec, attached: int, problem: int, *, traced: bool) -> NoReturn:
    """Start the command and wait for it. Why it has failed goes to the pipe `problem`."""
    why = ''
    try:
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        os.read(attached, 1)
        if traced:
            tracer.install_filter()
        code = os.waitstatus_to_exitcode(
            os.waitpid(child.spawn(spec, (0, 1, 2), NamespaceSandbox(), tty=False).pid, 0)[1]
        )
        if code:
            why = f'the command failed with exit code {code if code > 0 else 128 - code}'
    except BaseException as e:
        why = str(e) or type(e).__name__
    finally:
        os.write(problem, why[:1000].encode(errors='replace'))
        os._exit(bool(why))
