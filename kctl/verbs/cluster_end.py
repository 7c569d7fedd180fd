"""`kctl cluster list | down | delete`: list, stop and delete the clusters of this machine."""

import os
import sys
from pathlib import Path

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.lib.clusters import OUTER_DATA_DIR, elsewhere, one_line_errors
from kctl.verbs.lib.questions import confirm
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout, MachineLayout


def _say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


@click.command('list')
@one_line_errors
def list_() -> None:
    """Show the clusters that run on this machine and your stopped ones, wherever their data are."""
    from kcore.columns import aligned  # noqa: PLC0415
    from kctl.verbs.lib import cluster_list  # noqa: PLC0415 — `kctl version` must not pay for it

    rows = cluster_list.rows(Env.real(), _say)
    if rows:
        print(aligned([cluster_list.HEADER, *rows]))
    else:
        _say('No cluster was found on this machine; `kctl cluster up` starts one.')


@click.command()
@OUTER_DATA_DIR
@click.option('--all', 'all_', is_flag=True, help='Every cluster of yours on this machine.')
@one_line_errors
def down(data_dir: Path, *, all_: bool) -> None:
    """Stop every process of the cluster, pods included; the data stay."""
    from kubeling.cluster.container import record  # noqa: PLC0415
    from kubeling.cluster.directory import hints, supervisors  # noqa: PLC0415 — `kctl version` must not pay for it
    from kubeling.cluster.lifecycle.down import down as stop  # noqa: PLC0415

    env = Env.real()
    if all_:
        if click.get_current_context().get_parameter_source('data_dir') is click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError('--all and --data-dir exclude each other')
        mine = {
            one.data: one.layout(env) for one in supervisors.everywhere(env) if one.process.uids().real == os.getuid()
        }
        for layout in mine.values():
            stop(layout, env, lambda text, data=layout.data: _say(f'{data}: {text}'))  # type: ignore[misc]
        stopped = [container.stop(_say) for container in record.running(env, _say)]
        if mine or stopped:
            _say('The data stay; `kctl cluster list` shows where.')
        else:
            _say('No cluster of yours runs on this machine.')
        return
    data = data_dir.resolve()
    known = Layout.load_or_default(data, env)
    if not (env.disk.exists(data / 'cluster.json') or supervisors.of(known, env)):  # it may run without its directory
        raise ClusterError(f'there is no cluster in {data_dir}{elsewhere(env)}.')
    container = record.load(data, env)
    was_running = container.stop(_say) if container else stop(known, env, _say)
    if not was_running:
        _say('The cluster was stopped already.')
    if env.disk.exists(data / 'cluster.json'):
        _say(f'Its data stay in {data}, and `{hints.start(known)}` starts it again.')


@click.command()
@OUTER_DATA_DIR
@click.option('-y', '--yes', is_flag=True, help='Do not ask.')
@one_line_errors
def delete(data_dir: Path, *, yes: bool) -> None:
    """Stop the cluster and delete its data directory."""
    with imports.quickly():
        from kubeling.cluster import signposts  # noqa: PLC0415
        from kubeling.cluster.access import user_kubeconfig  # noqa: PLC0415
        from kubeling.cluster.container import record  # noqa: PLC0415
        from kubeling.cluster.directory import projects, removal  # noqa: PLC0415
        from kubeling.cluster.lifecycle.down import down as stop  # noqa: PLC0415

    env = Env.real()
    layout = Layout.load_or_default(data_dir.resolve(), env)
    names = set(env.disk.listdir(layout.data))
    is_whole = 'cluster.json' in names and bool(names & {'.lock', 'run'})  # other programs have a cluster.json too
    is_whole |= CONTAINER_FILE in names
    if not is_whole and ('cluster.json' in names or not removal.has_remains(layout.data)):
        raise ClusterError(f'there is no cluster in {data_dir}{elsewhere(env)}.')
    if not yes:
        what = f'the cluster {layout.context}' if is_whole else 'the remains of a cluster'
        if isinstance(layout, MachineLayout):
            what = _announce_machine(layout, env)
        confirm(f'Delete {what} and its data in {layout.data}, volumes included?', '--yes')
    record.discard(layout.data, env)
    stop(layout, env, _say)
    user_kubeconfig.remove(layout, env)
    if layout.settings.storage:
        _say(f'The objects stay in {layout.settings.storage.partition("?")[0]}; delete them there to use it again.')
    folder = projects.folder_of(layout.data, env)
    kept = removal.remove(
        layout.data, env, tuple(filter(None, (layout.settings.backup_dir, layout.settings.backup_copy_dir)))
    )
    if folder:
        if not kept:
            projects.forget(layout.data, env)
        signposts.remove(folder, env, _say)
    if kept:
        _say(f'The cluster is deleted. {layout.data} has other files, so these stay: {", ".join(kept)}')
    else:
        _say(f'{layout.data} is deleted')


def _announce_machine(layout: MachineLayout, env: Env) -> str:
    """Say what is left to do after a machine's directory is deleted, and return what it holds."""
    with imports.quickly():
        from kubeling.cluster.machines.identity import MachineIdentity  # noqa: PLC0415

    name = layout.machine
    if MachineIdentity.load(layout, env).objection:  # `machines remove` would remove the original
        return f'this copy of the machine {name}'
    _say(f'Other machines keep counting {name} until `kctl machines remove {name}`.')
    return f'the machine {name} of {layout.context}'
