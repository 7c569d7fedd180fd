"""`container.json`: the file by which a data directory names the container and the volumes of its cluster."""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from kcore.env import Env
from kcore.statefile import Damaged, read_state, write_state
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.directory import known
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONTAINER_FILE
from kubeling.cluster.settings.model import ENGINES

FORMAT = 1
STOP_TIMEOUT_S = 3600
"""The engine's limit for a stop. The cluster has shorter ones, which follow the grace periods of its pods."""


@dataclass(frozen=True, slots=True)
class Container:
    """The container of a cluster. It exists only while the cluster runs, and the volumes outlive it."""

    data: Path
    program: str
    name: str
    """The name of the container and of the data volume."""
    user: str
    base_image: str
    image: str

    @property
    def engine(self) -> Engine:
        return Engine(self.program)

    @property
    def home_volume(self) -> str:
        """The volume with the builder's cache and with temporary files."""
        return f'{self.name}-home'

    def is_running(self) -> bool:
        """Ask the engine. Raises ClusterError."""
        return self.name in self.engine.run('ps', '--format', '{{.Names}}').split()

    def stop(self, say: Callable[[str], None]) -> bool:
        """Stop the cluster in good order, and remove its container. Returns whether it was running."""
        engine = self.engine
        was_running = self.is_running()
        if was_running:
            engine.run('stop', '-t', str(STOP_TIMEOUT_S), self.name)
            say(f'container {self.name} stopped')
        if self.name in engine.run('ps', '--all', '--format', '{{.Names}}').split():
            engine.run('rm', '--force', self.name)
        return was_running

    def save(self, env: Env) -> None:
        write_state(env.disk, self.data / CONTAINER_FILE, {'format': FORMAT, **asdict(self), 'data': str(self.data)})
        known.add(self.data, env)


def load(data: Path, env: Env) -> Container | None:
    """The container that a directory names; None if it names none. Raises ClusterError."""
    path = data / CONTAINER_FILE
    try:
        state = read_state(env.disk, path)
    except FileNotFoundError:
        return None
    except Damaged as e:
        raise ClusterError(f'{e}.') from None
    if state.get('format') != FORMAT:
        raise ClusterError(f'{path} has a format that this release does not know.')
    values = [state.get(key) for key in ('program', 'name', 'user', 'base_image', 'image')]
    if state.get('program') not in ENGINES or not all(isinstance(value, str) for value in values):
        raise ClusterError(f'{path} is damaged: it names no container of {" or ".join(ENGINES)}.')
    original = Path(str(state.get('data')), CONTAINER_FILE)
    with contextlib.suppress(FileNotFoundError):  # the directory has moved
        if not original.samefile(path) and env.disk.read(original) == env.disk.read(path):
            raise ClusterError(
                f'{data} is a copy of {original.parent}, whose data are on a volume. '
                'Remove this directory; `kctl cluster save` and `up --from` copy a cluster.'
            )
    return Container(data, *map(str, values))


def discard(data: Path, env: Env) -> None:
    """Remove the containers and the volumes of a directory, if it has any. The files in it stay."""
    container = load(data, env)
    if container is None:
        return
    engine = container.engine
    users = engine.run('ps', '--all', '--quiet', f'--filter=volume={container.name}').split()
    if users:
        engine.run('rm', '--force', *users)
    engine.run('volume', 'rm', '--force', container.name, container.home_volume)
    env.disk.remove(data / CONTAINER_FILE)


def running(env: Env, say: Callable[[str], None]) -> Iterator[Container]:
    """This user's containers that run a cluster. One that cannot be asked for is reported and left out."""
    for data in known.directories(env):
        try:
            container = load(data, env)
            if container and container.is_running():
                yield container
        except ClusterError as e:
            say(f'! {data}: {e}')
