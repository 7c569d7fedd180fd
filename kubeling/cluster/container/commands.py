"""Runs a command beside a cluster: in a second container with the same volumes, network and processes.

Unlike `docker exec`, this can mount the files that the command names, passes signals on, and needs no running cluster.
"""

import contextlib
import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.access import foreground
from kubeling.cluster.container import image, sharing, surroundings
from kubeling.cluster.container.engine import environment
from kubeling.cluster.container.record import Container
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import configfile
from kubeling.cluster.settings.layout import CONTAINER_VARIABLE, Layout

INSIDE = ('python3', '-P', '-m', 'kubeling.cluster.container.inside')


def volume_options(container: Container) -> list[str]:
    return [
        sharing.mount_option('volume', container.name, container.data),
        sharing.mount_option('volume', container.home_volume, sharing.HOME),
    ]


def common_options(container: Container, env: Env, *, own_network: bool) -> list[str]:
    """The options of `run` that all containers of a cluster have. None of them grants a capability."""
    logs = container.data / 'logs'
    env.disk.mkdir(logs)
    return [
        '--pull=never',
        *container.engine.run_options(own_network=own_network),
        f'--user={container.user}',
        f'--env={CONTAINER_VARIABLE}={container.data}',
        *volume_options(container),
        sharing.mount_option('bind', container.data, sharing.OUTSIDE),
        sharing.mount_option('bind', logs, logs),
    ]


def refreshed(container: Container, env: Env, say: Callable[[str], None]) -> Container:
    """Give a stopped cluster the image of the present code. Raises ClusterError."""
    engine = container.engine
    if container.name not in engine.run('volume', 'ls', '--quiet').split():
        raise ClusterError(
            f'{engine.program} has no volume {container.name}, which held the data of {container.data}. '
            'Select the engine that has it, or run `kctl cluster delete`.'
        )
    current = replace(container, image=image.ensure(engine, container.base_image, env, say))
    current.save(env)
    if current.image != container.image:
        with contextlib.suppress(ClusterError):  # another cluster still runs on it
            engine.run('rmi', container.image)
    return current


def run(
    container: Container,
    command: Sequence[str],
    env: Env,
    say: Callable[[str], None],
    *,
    files: Sequence[str | Path] = (),
    variables: Iterable[str] = (),
) -> int:
    """Run a command in this process's place, and return its exit code. Raises ClusterError, OSError.

    Its root is read-only, so that it cannot write a file which would vanish with the container.
    """
    data = container.data
    options = ['--rm', '--interactive', '--read-only', '--log-driver=none']
    is_running = container.is_running()
    if is_running:
        options += [f'--network=container:{container.name}', f'--pid=container:{container.name}']
    else:
        container = refreshed(container, env, say)
    if all(map(os.isatty, range(3))):
        options.append('--tty')
    configfile.export(data, env)  # it may name the directory of volumes
    paths = [*sharing.for_command(files, data), *sharing.for_cluster(Layout.load_or_default(data, env).settings)]
    if not all(map(os.path.isabs, files)):
        options.append(f'--workdir={Path.cwd()}')
        if sharing.is_shareable(Path.cwd(), data):  # Podman creates no working directory
            paths.append(Path.cwd())
    options += common_options(container, env, own_network=not is_running)
    options += sharing.bind_options(paths, data)
    sharing.require_shared(container.engine, container.image, paths)
    options += sharing.variable_options(sharing.COMMAND_PREFIXES, variables)
    foreground.exit_on_signals()
    engine = container.engine
    settings = surroundings.collect(engine, lambda _warning: None)  # the cluster's start has printed these
    with surroundings.offered(settings, data) as option:
        argv = [engine.path, 'run', *options, option, container.image, *INSIDE, 'run', *command]
        return foreground.run(argv, environment(), lambda _pid: None)
