"""`kctl cluster …`: a cluster of processes on this machine."""

import asyncio
import json
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any

import click

from kcore import code_copy, imports
from kcore.env import Env
from kcore.env.disk import read_text
from kctl.verbs import cluster_end, cluster_run
from kctl.verbs.lib import flags
from kctl.verbs.lib.clusters import (
    DATA_DIR,
    NEW_DATA_DIR,
    NEW_FILE,
    NOT_EMPTY,
    OUTER_DATA_DIR,
    OUTER_SHOWN_DATA_DIR,
    SHOWN_DATA_DIR,
    Verbs,
    from_options,
    loaded,
    one_line_errors,
    require_outside,
)
from kctl.verbs.lib.machines import machine_in, operations_in
from kctl.verbs.lib.settings import completed, configurable, file_options, key_of, settings_options
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import Overrides
from kubeling.cluster.settings.systems import IS_LINUX, require_linux


@click.group('cluster', cls=Verbs)
@one_line_errors
def command() -> None:
    """Start, stop and inspect a cluster of processes on this machine."""
    require_outside()


for _verb in (cluster_end.list_, cluster_end.down, cluster_end.delete, cluster_run.run):
    command.add_command(_verb)


START_OPTIONS: Callable[[Any], Any] = flags.together(
    click.option('--example', help='Run an example, such as hello, and wait until it is Available.'),
    click.option('--with-parent', is_flag=True, help='The cluster ends with the process that runs this command.'),
    click.option(
        '--merge-kubeconfig', is_flag=True, help='Add the context to ~/.kube/config and make it the current one.'
    ),
)


@command.command()
@NEW_DATA_DIR
@from_options
@START_OPTIONS
@one_line_errors
@configurable
@settings_options(Command.UP)
def up(
    data_dir: Path,
    given: Overrides,
    *,
    source: Path | None,
    trust: bool,
    example: str | None,
    with_parent: bool,
    merge_kubeconfig: bool,
) -> None:
    """Start the cluster and wait until it serves; does nothing when it already runs."""
    if trust and source is None:
        raise click.UsageError('--trust needs --from.')
    given = completed(given, data_dir, is_copy=source is not None)
    request = StartRequest(given, source, trust)
    _start(data_dir, request, example=example, with_parent=with_parent, merge=merge_kubeconfig)


@command.command()
@click.argument('file', type=NEW_FILE)
@DATA_DIR
@one_line_errors
def save(file: Path, data_dir: Path) -> None:
    """Write the objects, volumes and images to FILE, from which `up --from` starts copies of the cluster.

    The cluster may be running. Its pods with volumes are paused while these are read.
    With several machines, run it on a server. A copy has one node for each machine.
    """
    with imports.quickly():
        from kubeling.cluster.archives.saved.save import save as write  # noqa: PLC0415
        from kubeling.cluster.reports.progress import Progress  # noqa: PLC0415
        from kubeling.cluster.settings import configfile  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    if layout.has_peers:
        layout = machine_in(data_dir, env, server=True)
    require_linux('`kctl cluster save`')
    configfile.export(layout.data, env)  # it may name the directory of volumes
    print(*write(layout, file, env, Progress(env).say), sep='\n')


def _restartable(start: Callable[..., None]) -> Callable[..., None]:
    """Refuse a cluster that another terminal or systemd runs, before its configuration file is read as that of `up`."""

    @wraps(start)
    def checked(*, data_dir: Path, **options: object) -> None:
        from kubeling.cluster.directory import hints, supervisors  # noqa: PLC0415

        env = Env.real()
        layout = loaded(data_dir, env)
        if layout.has_peers:
            raise ClusterError(
                f'this machine runs in the foreground: run `{hints.cluster(layout, "down")}` and then '
                f'`kctl {layout.command}`, or `systemctl restart kubeling` if it is installed.'
            )
        if supervisors.of(layout, env).keys() - {supervisors.SUPERVISOR}:
            raise ClusterError('this cluster runs in the terminals of `kctl cluster server`; restart it there.')
        start(data_dir=data_dir, **options)

    return checked


@command.command()
@OUTER_DATA_DIR
@START_OPTIONS
@one_line_errors
@_restartable
@configurable
@settings_options(Command.UP)
def restart(
    data_dir: Path, given: Overrides, *, example: str | None, with_parent: bool, merge_kubeconfig: bool
) -> None:
    """Stop the cluster and its pods, and start it again. It takes the options of `up`."""
    _start(
        data_dir, StartRequest(given), example=example, with_parent=with_parent, merge=merge_kubeconfig, restart=True
    )


def _start(
    data_dir: Path,
    request: StartRequest,
    *,
    example: str | None,
    with_parent: bool,
    merge: bool,
    restart: bool = False,
) -> None:
    code_copy.enter()
    with imports.quickly():
        from kubeling.cluster import signposts  # noqa: PLC0415
        from kubeling.cluster.access import user_kubeconfig  # noqa: PLC0415
        from kubeling.cluster.container import placement  # noqa: PLC0415
        from kubeling.cluster.directory import exposure, hints  # noqa: PLC0415
        from kubeling.cluster.lifecycle.start import start_cluster  # noqa: PLC0415
        from kubeling.cluster.reports.progress import Progress  # noqa: PLC0415

    env = Env.real()
    progress = Progress(env)
    data = data_dir.resolve()
    engine = placement.engine_for(data, request.given, env)
    if engine and with_parent:
        raise ClusterError('--with-parent needs --in here: a container cannot follow a process of this machine.')
    if engine:
        from kubeling.cluster.container import lifecycle  # noqa: PLC0415

        layout, found_pid = lifecycle.start(engine, data, request, env, progress.say, restart=restart)
    else:
        with request.template(data) as template:
            layout, found_pid = start_cluster(
                data, request.given, env, progress, restart=restart, with_parent=with_parent, template=template
            )
    signposts.write(layout, env, progress.say)
    url = ''
    if example:
        from kubeling.cluster.lifecycle.example import run_example  # noqa: PLC0415

        try:
            asyncio.run(run_example(example, layout, env, progress))
            url = _url_of(example, layout) if (engine or IS_LINUX) and layout.settings.nodes else ''
        except ClusterError as e:
            progress.say(f'! {e} The cluster runs all the same.')
            example = None
    from kctl.verbs import volume  # noqa: PLC0415 — only after the start, or every component would inherit it

    hint = volume.hint_at_start(layout.kubeconfig)
    if hint:
        progress.say(f'! {hint}')
    if merge:
        progress.say(user_kubeconfig.merge(layout, env))
    for warning in (*exposure.open_keys(layout), *user_kubeconfig.stale_entries(layout, env)):
        progress.say(f'! {warning}')
    if found_pid is None:
        progress.say(f'The cluster is up after {progress.elapsed_s:.1f} s. Try:')
    else:
        where = f'in {engine.program}' if engine else f'process {found_pid}'
        progress.say(f'The cluster in {layout.data} already runs ({where}). Try:')
    progress.say(hints.what_to_try(layout, hello=example == 'hello', url=url))


def _url_of(example: str, layout: Layout) -> str:
    """The URL of an example's Service. Raises ClusterError."""
    from kclient.blocking.errors import CommandError, Unreachable  # noqa: PLC0415 — as above
    from kclient.errors import ApiError  # noqa: PLC0415
    from kctl.verbs import url  # noqa: PLC0415

    try:
        return url.of_example(layout.kubeconfig, example)
    except (CommandError, ApiError, Unreachable) as e:
        raise ClusterError(f'example {example} has no URL: {e}.') from e


@command.command()
@click.argument('machine', type=click.IntRange(1, 3))
@NEW_DATA_DIR
@one_line_errors
@configurable
@settings_options(Command.TERMINAL)
def server(machine: int, data_dir: Path, given: Overrides) -> None:
    """Run a third of a cluster on this machine in this terminal. For separate machines, see `kctl server`."""
    code_copy.enter()
    with imports.quickly():
        from kubeling.cluster.lifecycle import launch  # noqa: PLC0415

    launch.supervise(data_dir.resolve(), completed(given, data_dir), machine, Env.real())


@command.command()
def schema() -> None:
    """Print the JSON Schema of kubeling.yaml, for editors."""
    from kctl.verbs import agent  # noqa: PLC0415
    from kctl.verbs import server as machine  # noqa: PLC0415
    from kubeling.cluster.settings.schema import schema as schema_of  # noqa: PLC0415

    readers = (up, machine.command, agent.command)
    keys = [key_of(name, option) for one in readers for name, option in file_options(one.params).items()]
    print(json.dumps(schema_of(keys), indent=2))


@command.command()
@OUTER_SHOWN_DATA_DIR
@click.option('--merge', is_flag=True, help='Add the context to ~/.kube/config and make it the current one.')
@click.option('--user', type=NOT_EMPTY, help="Issue a new administrator's certificate, which outlives this server.")
@one_line_errors
def kubeconfig(data_dir: Path, user: str | None, *, merge: bool) -> None:
    """Print the cluster's kubeconfig, or merge it into your own."""
    with imports.quickly():
        from kubeling.cluster.access import user_kubeconfig  # noqa: PLC0415
        from kubeling.files import git_warning  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    if user is not None:
        if merge or len(user.encode()) > 64:  # the limit of a common name; RFC 5280, appendix A
            raise click.UsageError('--user takes a name of at most 64 bytes, and excludes --merge')
        print(operations_in(data_dir).personal_kubeconfig(user).decode(), end='')
    elif merge:
        print(user_kubeconfig.merge(layout, env))
    else:
        print(read_text(env.disk, layout.kubeconfig), end='')
    for warning in () if merge else git_warning(Path('/proc/self/fd/1'), "an administrator's key"):
        click.echo(warning, err=True)


@command.command('dir')
@OUTER_SHOWN_DATA_DIR
@one_line_errors
def dir_(data_dir: Path) -> None:
    """Print the path of the cluster's data directory, which has its certificates and logs."""
    print(loaded(data_dir, Env.real()).data)


@command.command()
@SHOWN_DATA_DIR
@click.option('-o', '--output', type=click.Choice(['json']), help='Only the processes, the roles and the faults.')
@one_line_errors
def status(data_dir: Path, output: str | None) -> None:
    """Show the cluster's components, leaders and addresses, and which parts are down, hung, slow or partitioned.

    It exits with 1 if the installation from which the cluster runs has gone or changed.
    """
    from kubeling.cluster.directory import installations  # noqa: PLC0415

    env = Env.real()
    if output:
        print(json.dumps(operations_in(data_dir).snapshot(), indent=2))
    else:
        operations_in(data_dir).show_status()
    installations.require_unchanged(loaded(data_dir, env), env)


@command.command()
@DATA_DIR
@click.option('--authorities', is_flag=True, help='Rotate the CA certificates too; the old ones stay trusted.')
@click.option('--forget-old', is_flag=True, help='Stop trusting earlier CA certificates and token signing keys.')
@one_line_errors
def rotate(data_dir: Path, *, authorities: bool, forget_old: bool) -> None:
    """Give every component new keys and certificates; a running cluster reloads them without a restart."""
    operations_in(data_dir).rotate(authorities=authorities, forget_old=forget_old)


@command.command()
@click.argument('who')
@DATA_DIR
@click.option('--signal', 'name', default='KILL', show_default=True, help='KILL, TERM, STOP, CONT …')
@one_line_errors
def kill(who: str, data_dir: Path, name: str) -> None:
    """Send a signal to a component: store-2, a node's name …, or to the one that has a role.

    The roles are store-leader, store-follower, manager-leader and scheduler-leader.
    With --single-process, the name is `components`.
    """
    print(operations_in(data_dir).kill(who, name))


@command.command('replace')
@click.argument('who')
@DATA_DIR
@one_line_errors
def replace_(who: str, data_dir: Path) -> None:
    """Replace a store member whose data are damaged, such as store-2, with a new and empty member."""
    print(operations_in(data_dir).replace_member(who))
