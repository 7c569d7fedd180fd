"""Creates, starts, stops and deletes a cluster in a container. The functions raise ClusterError and OSError."""

import contextlib
import json
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from kcore.contracts.urls import URL_ADDRESS
from kcore.env import Env
from kubeling.cluster import release
from kubeling.cluster.container import commands, image, ports, record, sharing, surroundings
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.container.record import Container
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.directory import intact, lock, urls
from kubeling.cluster.errors import ClusterError, LeftRunning
from kubeling.cluster.lifecycle import preparation
from kubeling.cluster.lifecycle.start import Started
from kubeling.cluster.settings import backups, network, reach
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import Overrides, override

Say = Callable[[str], None]


@contextlib.contextmanager
def opened(engine: Engine, data: Path, base_image: str, env: Env, say: Say) -> Iterator[Container]:
    """Lock a directory, and yield its container or a new one. That stays only if the block has made a cluster."""
    engine.require_running()
    with lock.exclusive_lock(Layout(data), env, say, starts=True):
        found = record.load(data, env)
        try:
            yield found or _create(engine, data, base_image or image.DEFAULT_BASE, env, say)
        finally:
            if not (found or env.disk.exists(data / 'cluster.json')):
                record.discard(data, env)


def _create(engine: Engine, data: Path, base_image: str, env: Env, say: Say) -> Container:
    why = intact.obstacle(data, env)
    if why:
        raise ClusterError(why)
    name = f'{Layout(data).context[:50]}-{env.rng.getrandbits(32):08x}'
    built = image.ensure(engine, base_image, env, say)
    container = Container(data, engine.program, name, engine.own_user(), base_image, built)
    container.save(env)
    # An engine resets the owner of an empty volume at each mount, so each gets a file.
    script = 'for folder; do touch "$folder/.lock" && chown -R "$0" "$folder" && chmod 700 "$folder" || exit; done'
    command = ('sh', '-c', script, container.user, str(data), str(sharing.HOME))
    engine.run('run', '--rm', '--network=none', *commands.volume_options(container), built, *command)
    return container


def start(engine: Engine, data: Path, request: StartRequest, env: Env, say: Say, *, restart: bool = False) -> Started:
    """Start the cluster of a directory, and wait until it serves."""
    base_image = request.given.values.base_image
    _planned(data, request, env)  # a wrong option builds no image, and leaves the cluster running
    engine.require_running()
    settings = surroundings.collect(engine, say)
    with opened(engine, data, base_image, env, say) as container:
        layout = _planned(data, request, env)
        reached = tuple(map(str, reach.networks()))
        request = replace(request, given=request.given | override(port_base=layout.port_base), reached=reached)
        wanted = replace(container, base_image=base_image or container.base_image)
        before = Layout.load(data, env)
        held = ports.of(before) if before and container.is_running() else []
        if held and not restart:
            if layout != before or wanted != container:
                how = '`kctl cluster restart` with these options changes them'
                raise ClusterError(f'the cluster in {data} already runs with other settings; {how}.')
            return _start_inside(container, request, settings, env)
        ports.require_free(ports.of(layout), but=held)
        if not held:
            urls.give_up_taken(layout, env)
        paths = _paths_to_mount(layout, request, env)
        binds = sharing.bind_options(paths, data)
        built = image.ensure(engine, wanted.base_image, env, say)  # a failed build leaves the cluster running
        sharing.require_shared(engine, built, [data, *paths])
        container.stop(say)
        fresh = commands.refreshed(wanted, env, say)
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(container.stop, say)
            _run_container(fresh, layout, binds, env)
            say(f'✓ container {container.name} of {engine.program}')
            try:
                started = _start_inside(container, request, settings, env)
            except LeftRunning:
                cleanup.pop_all()
                raise
            cleanup.pop_all()
        return started


def _planned(data: Path, request: StartRequest, env: Env) -> Layout:
    """Check the settings as far as this machine can, and return the layout with its ports."""
    given = request.given
    is_new = Layout.load(data, env) is None
    if request.source and not is_new:
        raise ClusterError(f'{data} holds a cluster, and --from makes a new one; name another --data-dir.')
    # The container checks these: they depend on its privileges and files, or on the saved cluster.
    unchecked = given.only('published', 'mounts', *((*network.NAMES, 'ip_family') if request.source else ()))
    cleared = override(mounts=())
    before = Overrides.of(Layout.load_or_default(data, env).settings).only('mounts')
    checked = given.without(*unchecked.by_name) | cleared
    layout = preparation.layout_for(data, checked, env, has_pods_here=False).changed(before | unchecked)
    if not request.source:
        release.checked(layout, given.release, env, new=is_new)
    ports.of(layout)
    if is_new and 'port_base' not in given:
        return layout.changed(override(port_base=ports.free_base(layout)))
    return layout


def _paths_to_mount(layout: Layout, request: StartRequest, env: Env) -> list[Path]:
    """What the settings name. The directories for data are made first, or those would end with the container."""
    settings = layout.settings
    backups.check_if_given(layout, request.given, env)
    if not layout.volumes.is_relative_to(layout.data):
        env.disk.mkdir(layout.volumes)
    source = [request.source.resolve()] if request.source else []
    return [*sharing.for_cluster(settings), *source]


def _run_container(container: Container, layout: Layout, binds: list[str], env: Env) -> None:
    published = [*ports.of(layout), *(ports.Port(URL_ADDRESS, port) for port in urls.ports_for_container(layout, env))]
    options = [f'--name={container.name}', *commands.common_options(container, env, own_network=True), *binds]
    options += ports.publish_options(published)
    options.append('--stop-signal=SIGINT')  # a first process ignores SIGTERM until it has a handler
    container.engine.run('run', '--detach', *options, container.image, *commands.INSIDE, 'serve', json.dumps(published))


def _start_inside(container: Container, request: StartRequest, settings: bytes, env: Env) -> Started:
    """Start the cluster in its running container. settings: the result of `surroundings.collect`."""
    variables = sharing.variable_options(sharing.COMPONENT_PREFIXES)
    with surroundings.offered(settings, container.data) as option:
        argv = [container.engine.path, 'exec', '--interactive', *variables, option, container.name]
        argv += [*commands.INSIDE, 'start']
        done = subprocess.run(argv, input=request.dump(), stdout=subprocess.PIPE, text=True, check=False)  # noqa: S603
    if done.returncode != 0:
        raise ClusterError(f'the start in the container {container.name} ended with exit code {done.returncode}.')
    answer = json.loads(done.stdout)
    if answer.get('left_running'):
        raise LeftRunning(answer['error'])
    if 'error' in answer:
        raise ClusterError(answer['error'])
    layout = Layout.load(container.data, env)
    if layout is None:
        raise ClusterError(f'{container.program} does not share {container.data} with its containers.')
    return Started(layout, answer['found_pid'])
