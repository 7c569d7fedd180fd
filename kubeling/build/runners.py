"""Runs the container of a RUN to its end, with the sandboxes of the node's runtime.

A runner leaves the command's changes in the container's upper directory, and no process.
"""

import fcntl
import os
import signal
import socket
import stat
import struct
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from kcore.env import Disk
from kcore.ip import IPV4
from knode.node.linux import callee, host, kernel, landlock
from knode.runtime.door import commands
from kubeling.build import shared_memory
from kubeling.build.errors import BuildError
from kubeling.build.forks import forked
from kubeling.build.forms import Spec, mount_spec
from kubeling.build.layers import walk
from kubeling.build.network import name_servers, relayed
from kubeling.build.steps import Network

MESSAGE_CHARS_MAX = 1000
_SET_INTERFACE_FLAGS = 0x8914
_UP = 1


class Runner(Protocol):
    """Runs the commands of one build. `run` and the temporary directories are for use in `isolated`."""

    def prepare(self, warn: Callable[[str], None]) -> None:
        """Check that a command can run, and warn of any weakness of the sandbox. Raises BuildError."""

    def scratch(self, path: Path, size_bytes: int) -> AbstractContextManager[Path]:
        """Create a temporary directory that all users may write to; a tmpfs of this size where that is possible."""

    def in_memory(self, path: Path) -> AbstractContextManager[Path]:
        """Create a temporary directory whose files reach no disk, at `path` where that is possible."""

    def run(self, spec: Spec, draft: Path, *, network: Network) -> None:
        """Run a container. Raises BuildError if its command fails."""


class NamespaceRunner:
    """Isolates a command by namespaces. The container's first process is ours, and all others end with it."""

    def prepare(self, warn: Callable[[str], None]) -> None:
        """Do nothing, because the choice of the sandbox has tried the namespaces."""

    @contextmanager
    def scratch(self, path: Path, size_bytes: int) -> Iterator[Path]:
        path.mkdir()
        kernel.mount('tmpfs', str(path), 'tmpfs', kernel.MS_NOSUID, f'size={size_bytes}' if size_bytes else '')
        try:
            yield path
        finally:
            kernel.detach(str(path))

    def in_memory(self, path: Path) -> AbstractContextManager[Path]:
        return self.scratch(path, 0)

    def run(self, spec: Spec, draft: Path, *, network: Network) -> None:
        mount_points = _in_container(spec, partial(commands.run_here, spec), network=network)
        for name, before in reversed(mount_points):  # they are no change; a parent may have become a link meanwhile
            path = f'{spec["root"]["upper"]}/{name}'
            remove = os.rmdir if stat.S_ISDIR(before[0]) else os.unlink
            with suppress(OSError):
                if _identity(os.lstat(path)) == before:
                    remove(path)


class OneIdRunner(NamespaceRunner):
    """Isolates a command by namespaces that have one user id, and traces it to emulate all other ids.

    The tracer runs in an outer container, which has only the files that the command may see.
    """

    def prepare(self, warn: Callable[[str], None]) -> None:
        refusal = commands.tracing_refusal()
        if refusal:
            raise BuildError(
                f'with one user id RUN needs ptrace, which this machine refuses: {refusal}; '
                'install uidmap for a range of ids'
            )

    def run(self, spec: Spec, draft: Path, *, network: Network) -> None:
        shown: list[Spec] = []

        def show(path: str, *, read_only: bool = True) -> str:
            shown.append(mount_spec(Path(path), f'/{len(shown)}', read_only=read_only))
            return str(shown[-1]['target'])

        def moved(mount: Spec) -> Spec:
            if mount.get('layers'):
                return mount | {'layers': [show(layer) for layer in mount['layers']]}
            return mount | {'source': show(mount['source'], read_only=mount['read_only'])}

        os.mkdir(spec['root']['upper'])
        upper = show(spec['root']['upper'], read_only=False)
        root = spec['root'] | {'layers': [show(layer) for layer in spec['root']['layers']], 'upper': upper}
        inner = spec | {'root': root, 'mounts': [moved(mount) for mount in spec['mounts']]}
        outer = draft / 'outer'
        (outer / 'empty').mkdir(parents=True)
        empty_root = root | {'layers': [f'{outer}/empty'], 'upper': f'{outer}/upper', 'work': f'{outer}/work'}
        (draft / 'tracer').mkdir()
        work = partial(commands.run_traced, inner, show(f'{draft}/tracer', read_only=False), guarded=True)
        _in_container(spec | {'root': empty_root, 'mounts': shown, 'cwd': '/'}, work, network=network)


class TracingRunner:
    """Shows a command the image by tracing it. That needs no privilege, and is no security boundary."""

    def __init__(self, disk: Disk, reason: str) -> None:
        """Prepare to trace the commands of a build.

        reason: why the build has no namespaces.
        """
        self._disk = disk
        self._reason = reason

    def prepare(self, warn: Callable[[str], None]) -> None:
        refusal = commands.tracing_refusal()
        if refusal:
            from knode.runtime.door.machine import remedies  # noqa: PLC0415 — only for this error

            remedy = remedies.namespaces(self._disk)
            advice = f'As root, this allows namespaces: {remedy}' if remedy else 'See `kctl help containers`.'
            raise BuildError(f'RUN needs namespaces or ptrace, and has neither: {self._reason}; {refusal}\n{advice}')
        warn(f'RUN is traced and not isolated, because {self._reason}. Its commands can escape if they try.')

    @contextmanager
    def scratch(self, path: Path, size_bytes: int) -> Iterator[Path]:
        path.mkdir()
        path.chmod(0o1777)
        yield path  # it is removed with its draft

    def in_memory(self, path: Path) -> AbstractContextManager[Path]:
        return shared_memory.directory()

    def run(self, spec: Spec, draft: Path, *, network: Network) -> None:
        def work() -> None:
            host.prctl(host.PR_SET_CHILD_SUBREAPER, 1)
            _checked(partial(commands.run_traced, spec, f'{draft}/tracer', network=_for_tracer(network)))

        forked(work)


def _for_tracer(network: Network) -> dict[str, Any] | None:
    if network == 'default':
        return {'name_servers': {shown: real for shown, real in name_servers().items() if IPV4.is_address(real)}}
    return {'offline': True} if network == 'none' else None


def _checked(run: Callable[[], commands.Exit]) -> None:
    """Run a command. Raises BuildError if it fails, with the system calls that a tracer could not emulate."""
    try:
        code, calls = run()
    except commands.StartError as e:
        raise BuildError(str(e)[:MESSAGE_CHARS_MAX]) from e
    if code:
        cause = f'\nIt called {", ".join(calls)}, which a traced command cannot do.' if calls else ''
        raise BuildError(f'the command failed with exit code {code}{cause}')


def _in_container(spec: Spec, work: Callable[[], commands.Exit], *, network: Network) -> Any:
    """Run a command from the first process of a new container, which keeps nothing of the machine.

    Returns the mount points that were made in the container's upper directory, each with its `_identity`.
    """

    def first_process(link: Callable[[], None] = lambda: None) -> list[tuple[str, list[int]]]:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)  # so the command cannot send it
        kernel.set_hostname(spec['hostname'])
        link()
        if network == 'none':
            with socket.socket() as any_socket:
                fcntl.ioctl(any_socket, _SET_INTERFACE_FLAGS, struct.pack('16sH22x', b'lo', _UP))
        os.mkdir(spec['root']['upper'])
        upper = f'/proc/self/fd/{os.open(spec["root"]["upper"], os.O_PATH)}'
        try:
            commands.enter_root(spec)
        except commands.StartError as e:
            raise BuildError(str(e)) from e
        cwd = os.path.realpath(spec['cwd']) + '/'  # it stays, also if it has just been made
        mount_points = [(name, _identity(found)) for name, found in walk(upper) if not cwd.startswith(f'/{name}/')]
        kernel.close_descriptors(but=callee.needed_descriptors())
        landlock.hide_abstract_sockets()  # they come with the machine's network: X11, D-Bus
        host.write_file('/proc/self/comm', spec['hostname'])  # a command may stop all processes named python
        _checked(work)
        return mount_points

    namespaces = kernel.CLONE_NEWPID | kernel.CLONE_NEWUTS | kernel.CLONE_NEWIPC
    if network != 'default':
        return forked(first_process, namespaces | (kernel.CLONE_NEWNET if network == 'none' else 0))
    with relayed() as link:
        return forked(partial(first_process, link), namespaces | kernel.CLONE_NEWNET)


def _identity(found: os.stat_result) -> list[int]:
    return [found.st_mode, found.st_dev, found.st_ino, found.st_uid, found.st_gid]
