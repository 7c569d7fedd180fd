"""The registry containers of `docker run`. Each is a process of `kubeling.build.registry` that outlives clusters.

registries/lock                    held by a command that changes a registry
registries/<name>.d/registry.json  its `Registry`
registries/<name>.d/pid, log       its process
registries/<name>.d/registry/      its images, unless it has a directory of the user's
"""

import hashlib
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

import psutil

from kclient.blocking.errors import CommandError
from kcore import filelocks, presence
from kcore.env import Env
from kcore.folders import user_folder
from kcore.ip import join_address
from kcore.statefile import Damaged, read_state, write_state
from knode.node.registry_names import NAME_PATTERN
from kubeling.cluster.compat import launchers
from kubeling.cluster.compat.kind import clusters
from kubeling.cluster.directory import processes
from kubeling.cluster.settings.layout import ADDRESSES

NETWORK = 'kind'
FILE = 'registry.json'
VERSION = 1
STOP_S = 10.0
"""How long a registry has to end before it is killed."""
_THIRD_OCTETS = range(224, 240)
_LAST_OCTETS = range(1, 129)
"""With the 32 blocks of the nodes' addresses, these octets give an address for each port."""


def _home() -> Path:
    return user_folder('XDG_DATA_HOME', '.local/share') / 'registries'


def id_of(name: str) -> str:
    """The id of a container or a network."""
    return hashlib.sha256(os.fsencode(_home() / name)).hexdigest()


@dataclass(frozen=True, slots=True)
class Registry:
    """A registry container. Methods raise CommandError and OSError; call those that change it inside `locked`."""

    name: str
    image: str
    port: int
    """Its port on localhost."""
    inner_port: int
    """Its port at its own address, for nodes and pods."""
    directory: str
    is_removed_at_stop: bool

    @property
    def folder(self) -> Path:
        return _home() / f'{self.name}.d'

    @property
    def address(self) -> str:
        """A loopback address that pods reach and no node has. It follows from the port, so it is unique too."""
        rest, last = divmod(self.port, len(_LAST_OCTETS))
        block, third = divmod(rest, len(_THIRD_OCTETS))
        return f'127.{ADDRESSES["nodes"] + block}.{_THIRD_OCTETS[third]}.{_LAST_OCTETS[last]}'

    @property
    def _name_file(self) -> Path:
        return clusters.registry_names() / self.name.lower()

    @property
    def is_connected(self) -> bool:
        return presence.exists(self._name_file)

    def process(self, env: Env) -> psutil.Process | None:
        return processes.process_of_pid_file(self.folder / 'pid', env)

    def create(self, env: Env) -> None:
        """Record and start a new registry. One that fails to start leaves nothing."""
        if not NAME_PATTERN.fullmatch(self.name):
            raise CommandError(f'Invalid container name ({self.name}), only {NAME_PATTERN.pattern} is allowed')
        if presence.exists(self.folder / FILE):
            if self.process(env) or _read(self.folder / FILE, env) != self:
                raise CommandError(f'Conflict. The container name "/{self.name}" is already in use.')
            self.start(env)  # no daemon has restarted it after a reboot, which scripts take for granted
            return
        env.disk.mkdir(self.folder)
        try:
            write_state(env.disk, self.folder / FILE, {'version': VERSION, **asdict(self)})
            self.start(env)
        except BaseException:
            self.remove(env)
            raise

    def start(self, env: Env) -> None:
        """Start the process unless it runs, and wait until it listens."""
        if self.process(env):
            return
        command = launchers.module(
            'kubeling.cluster.compat.docker',
            str(self.folder / 'pid'),
            *('--port', str(self.port)),
            *('--image-dir', self.directory or str(self.folder)),
            *('--name', self.name),
            *('--listen-for-pods', join_address(self.address, self.inner_port)),
        )
        with (self.folder / 'log').open('wb') as log:
            started = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, check=False)  # noqa: S603
        if not started.stdout:
            last = env.disk.read(self.folder / 'log').decode(errors='replace').strip().rpartition('\n')[2]
            with suppress(ValueError, KeyError):  # only the process's own log is JSON
                last = json.loads(last)['err'].removeprefix('--port: ')
            raise CommandError(f'the registry {self.name} did not start: {last}')

    def stop(self, env: Env) -> None:
        process = self.process(env)
        if process is None:
            return
        with suppress(psutil.NoSuchProcess):
            process.terminate()
            if processes.wait_for_exit([process], STOP_S):
                process.kill()
                processes.wait_for_exit([process], STOP_S)

    def remove(self, env: Env) -> None:
        self.stop(env)
        self.disconnect()
        shutil.rmtree(self.folder)

    def connect(self, env: Env) -> None:
        """Let the nodes and pods of all kind clusters resolve the registry's name."""
        env.disk.mkdir(self._name_file.parent)
        env.disk.replace(self._name_file, self.address.encode())

    def disconnect(self) -> None:
        self._name_file.unlink(missing_ok=True)


@contextmanager
def locked(env: Env) -> Iterator[None]:
    """Keep other commands from changing registries. Raises OSError."""
    env.disk.mkdir(_home())
    with filelocks.locked(_home() / 'lock'):
        yield


def every(env: Env) -> list[Registry]:
    """The user's registries. Raises CommandError, OSError."""
    found = []
    for file in sorted(_home().glob(f'*/{FILE}')):
        with suppress(FileNotFoundError):  # removed meanwhile
            found.append(_read(file, env))
    return found


def _read(file: Path, env: Env) -> Registry:
    try:
        state = read_state(env.disk, file)
    except Damaged as e:
        raise CommandError(f'{e}; delete that file, and repeat the `docker run` of the registry') from None
    if state.pop('version', None) != VERSION:
        raise CommandError(f'{file} was written by a newer release of Kubeling')
    return Registry(**state)
