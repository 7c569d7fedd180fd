"""`kctl cluster …`: a cluster of processes on this machine."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from functools import partial, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs import cluster_end, cluster_run, volume
from kctl.verbs.lib import flags
from kctl.verbs.lib.clusters import (
    COMPONENT_PODS,
    DATA_DIR,
    DEVICES,
    NOT_EMPTY,
    PLAIN_DATA_DIR,
    SHOWN_DATA_DIR,
    SINGLE_PROCESS,
    Verbs,
    configurable,
    from_options,
    loaded,
    one_line_errors,
    programs_option,
    require_outside,
)
from kctl.verbs.lib.machines import operations_in
from kubeling.cluster import release
from kubeling.cluster.settings import backups
from kubeling.cluster.settings.images import image_options, registry_options
from kubeling.cluster.settings.layout import ClusterError, Layout
from kubeling.cluster.settings.network import network_options

if TYPE_CHECKING:
    from kubeling.cluster.archives.saved.start import Origin


@click.group('cluster', cls=Verbs)
@one_line_errors
def command() -> None:
    """Start, stop and inspect a cluster of processes on this machine."""
    require_outside()


for _verb in (cluster_end.list_, cluster_end.down, cluster_end.delete, cluster_run.run):
    command.add_command(_verb)


START_OPTIONS: Callable[[Any], Any] = flags.together(
    click.option('--name', help='Name in kubeconfigs: the context is kubeling-NAME. Default: the directory.'),
    release.release_options,
    click.option('--stores', type=int, help='Store members (odd; 3 unless the data directory says otherwise).'),
    click.option('--storage', metavar='URL', help='Keep the objects in an existing etcd: etcd://a,b,c.'),
    click.option('--nodes', type=int, help='Node agents (2).'),
    click.option('--simulated-nodes', type=int, help='Nodes whose pods have no processes; thousands fit (0).'),
    click.option('--api-processes', type=int, help='API servers that share the port, to use several cores (1).'),
    SINGLE_PROCESS,
    click.option(
        '--without', metavar='PARTS', help="Leave out controllers, scheduler or both, to run others; '' runs all."
    ),
    click.option('--port-base', type=int, help='First port; the API server listens on PORT_BASE+3 (6440).'),
    click.option(
        '--user-ids',
        type=click.Choice(['single', 'range']),
        help='Without root: convert the volumes for one user id in each container, or for a range (uidmap).',
    ),
    network_options,
    image_options,
    registry_options,
    programs_option('allow'),
    COMPONENT_PODS,
    DEVICES,
    backups.backup_options,
    click.option('--example', help='Run an example, such as hello, and wait until it is Available.'),
    click.option('--with-parent', is_flag=True, help='The cluster ends with the process that runs this command.'),
    click.option(
        '--merge-kubeconfig', is_flag=True, help='Add the context to ~/.kube/config and make it the current one.'
    ),
)


@command.command()
@PLAIN_DATA_DIR
@from_options
@START_OPTIONS
@one_line_errors
@configurable
def up(data_dir: Path, source: Path | None, *, trust: bool, **options: Any) -> None:
    """Start the cluster and wait until it serves; does nothing when it already runs."""
    if source is None:
        if trust:
            raise click.UsageError('--trust needs --from.')
        return _start(data_dir, restart=False, **options)
    with imports.quickly():
        from kubeling.cluster.archives.saved import file, start  # noqa: PLC0415

    with file.opened(source) as saved:
        return _start(data_dir, restart=False, origin=start.Origin(saved, trust, data_dir.resolve()), **options)


@command.command()
@click.argument('file', type=NOT_EMPTY)
@DATA_DIR
@one_line_errors
def save(file: str, data_dir: Path) -> None:
    """Write the objects, volumes and images to FILE, from which `up --from` starts copies of the cluster.

    The cluster may be running. Its pods with volumes are paused while these are read.
    """
    with imports.quickly():
        from kubeling.cluster.archives.saved.save import save as write  # noqa: PLC0415
        from kubeling.cluster.reports.progress import Progress  # noqa: PLC0415
        from kubeling.cluster.settings import configfile  # noqa: PLC0415

    layout = loaded(data_dir, env := Env.real())
    configfile.export(layout.data, env)  # it may name the directory of volumes
    print(*write(layout, Path(file), env, Progress(env).say), sep='\n')


def _restartable(start: Callable[..., None]) -> Callable[..., None]:
    """Refuse a cluster that another terminal or systemd runs, before its configuration file is read as that of `up`."""

    @wraps(start)
    def checked(*, data_dir: Path, **options: Any) -> None:
        from kubeling.cluster.directory import clusters, hints  # noqa: PLC0415

        layout = loaded(data_dir, env := Env.real())
        if layout.has_peers:
            raise ClusterError(
                f'this machine runs in the foreground: run `{hints.cluster(layout, "down")}` and then '
                f'`kctl {layout.command}`, or `systemctl restart kubeling` if it is installed.'
            )
        if clusters.of(layout, env).keys() - {clusters.SUPERVISOR}:
            raise ClusterError('this cluster runs in the terminals of `kctl cluster server`; restart it there.')
        start(data_dir=data_dir, **options)

    return checked


@command.command()
@DATA_DIR
@START_OPTIONS
@one_line_errors
@_restartable
@configurable
def restart(data_dir: Path, **options: Any) -> None:
    """Stop the cluster and its pods, and start it again. It takes the options of `up`."""
    _start(data_dir, restart=True, **options)


def _start(
    data_dir: Path,
    *,
    restart: bool,
    example: str | None,
    with_parent: bool,
    merge_kubeconfig: bool,
    origin: Origin | None = None,
    **wishes: Any,
) -> None:
    with imports.quickly():
        from kcore import linux  # noqa: PLC0415
        from kubeling.cluster.directory import clusters, hints, lock  # noqa: PLC0415
        from kubeling.cluster.lifecycle import cluster, down, launch, merging  # noqa: PLC0415
        from kubeling.cluster.reports.progress import Progress  # noqa: PLC0415

    env = Env.real()
    progress = Progress(env)
    user_ids = wishes.pop('user_ids')
    if user_ids:
        cluster.ask_for_user_ids(user_ids)
    down.finish_stop(data_dir.resolve(), env, progress.say)
    wish = release.take_wish(wishes)
    if origin:
        wishes, wish = origin.options(wishes, wish, progress)
    layout = cluster.shape(data_dir.resolve(), env, **wishes)
    release.checked(layout, wish, env, new=Layout.load(layout.data, env) is None)
    if restart:  # only now, so that a wrong option leaves the cluster running
        down.down(layout, env, progress.say)
    owner = linux.open_process(os.getppid()) if with_parent else None
    with lock.exclusive(layout, env, progress.say) as held:
        layout = cluster.shape(layout.data, env, **wishes)  # the holder of the lock may have changed it
        running = clusters.of(layout, env).get(clusters.SUPERVISOR)
        if running is None:
            new = Layout.load(layout.data, env) is None
            if any(name.startswith('backup_') and value is not None for name, value in wishes.items()):
                backups.check(layout, env)
            cluster.check_storage(layout, env, new=new)
            release.leave(layout, wish, env, new=new)
            movable = new and wishes['port_base'] is None
            launched = origin.launched if origin else launch.launched
            with launched(layout, env, held, progress.say, owner=owner, movable=movable) as (layout, reports):
                launch.wait_until_up(layout, reports, env, progress)
            if new and layout.nodes and wishes['pod_network'] is None:
                progress.say(hints.FOR_CHARTS)
        elif with_parent or user_ids or layout != Layout.load(layout.data, env):
            how = f'`{hints.cluster(layout, "restart")}` with these options changes them'
            raise ClusterError(f'the cluster in {layout.data} already runs with other settings; {how}.')
        else:
            release.require_served(layout, wish, env)
    if example:
        from kubeling.cluster.lifecycle.example import run_example  # noqa: PLC0415

        try:
            asyncio.run(run_example(example, layout, env, progress))
        except ClusterError as e:
            progress.say(f'! {e} The cluster runs all the same.')
            example = None
    hint = volume.hint_at_start(layout.kubeconfig)
    if hint:
        progress.say(f'! {hint}')
    if merge_kubeconfig:
        progress.say(merging.merge(layout, env))
    if running is None:
        progress.say(f'The cluster is up after {progress.elapsed_s:.1f} s. Try:')
    else:
        progress.say(f'The cluster in {layout.data} already runs (process {running.pid}). Try:')
    progress.say(hints.what_to_try(layout, hello=example == 'hello'))


@command.command()
@click.argument('machine', type=click.IntRange(1, 3))
@PLAIN_DATA_DIR
@click.option('--port-base', type=int, help='First port (6440).')
@release.release_options
@network_options
@image_options
@one_line_errors
@configurable
def server(machine: int, data_dir: Path, port_base: int | None, **more: Any) -> None:
    """Run a third of a cluster on this machine in this terminal. For separate machines, see `kctl server`."""
    with imports.quickly():
        from kubeling.cluster.lifecycle import cluster, launch  # noqa: PLC0415

    env = Env.real()
    wish = release.take_wish(more)
    data = data_dir.resolve()
    shape = partial(cluster.shape, data, env, stores=3, nodes=None, port_base=port_base, machines=3, **more)
    launch.supervise(shape, wish, machine, env)


@command.command()
@SHOWN_DATA_DIR
@click.option('--merge', is_flag=True, help='Add the context to ~/.kube/config and make it the current one.')
@click.option('--user', type=NOT_EMPTY, help="Issue a new administrator's certificate, which outlives this server.")
@one_line_errors
def kubeconfig(data_dir: Path, user: str | None, *, merge: bool) -> None:
    """Print the cluster's kubeconfig, or merge it into your own."""
    with imports.quickly():
        from kubeling.cluster.lifecycle import merging  # noqa: PLC0415
        from kubeling.files import git_warning  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    if user is not None:
        if merge or len(user.encode()) > 64:  # the limit of a common name; RFC 5280, appendix A
            raise click.UsageError('--user takes a name of at most 64 bytes, and excludes --merge')
        print(operations_in(data_dir).personal_kubeconfig(user).decode(), end='')
    elif merge:
        print(merging.merge(layout, env))
    else:
        print(env.disk.read(layout.kubeconfig).decode(), end='')
    for warning in () if merge else git_warning(Path('/proc/self/fd/1'), "an administrator's key"):
        click.echo(warning, err=True)


@command.command()
@SHOWN_DATA_DIR
@one_line_errors
def status(data_dir: Path) -> None:
    """Show every component, who leads, and where to look."""
    operations_in(data_dir).show_status()


@command.command()
@DATA_DIR
@click.option('--authorities', is_flag=True, help='Exchange the authorities too; the old ones stay trusted.')
@click.option('--forget-old', is_flag=True, help='Stop trusting earlier authorities and token keys.')
@one_line_errors
def rotate(data_dir: Path, *, authorities: bool, forget_old: bool) -> None:
    """Give every component new keys and certificates; a running cluster takes them over without a restart."""
    operations_in(data_dir).rotate(authorities=authorities, forget_old=forget_old)


@command.command()
@click.argument('who')
@DATA_DIR
@click.option('--signal', 'name', default='KILL', show_default=True, help='KILL, TERM, STOP, CONT …')
@one_line_errors
def kill(who: str, data_dir: Path, name: str) -> None:
    """Send a signal to a component: store-2, node-1 …, or to store-leader, manager-leader, scheduler-leader.

    With --single-process, the name is `components`.
    """
    print(operations_in(data_dir).kill(who, name))


@command.command('replace')
@click.argument('who')
@DATA_DIR
@one_line_errors
def replace_(who: str, data_dir: Path) -> None:
    """Put a new, empty member in the place of a store member whose data are damaged: store-2, say."""
    print(operations_in(data_dir).replace_member(who))
