"""`kctl backup` and `kctl restore`."""

import asyncio
import sys
from pathlib import Path

import click

from kcore import imports
from kcore.counts import counted
from kcore.env import Env
from kctl.verbs.lib import forwarding
from kctl.verbs.lib.clusters import DATA_DIR, NEW_DATA_DIR, NEW_FILE, NOT_EMPTY, loaded, one_line_errors
from kctl.verbs.lib.machines import machine_in, require_usable
from kctl.verbs.lib.passphrases import PASSPHRASE_FILE, passphrase
from kctl.verbs.lib.session import warn
from kctl.verbs.lib.settings import completed, settings_options
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import NODES_MAX
from kubeling.cluster.settings.overrides import Overrides


@click.command()
@click.argument('file', type=NEW_FILE)
@DATA_DIR
@PASSPHRASE_FILE
@click.option('--volumes/--no-volumes', default=True, help='Whether the data of volumes and snapshots are included.')
@one_line_errors
def backup(file: Path, data_dir: Path, passphrase_file: Path | None, *, volumes: bool) -> None:
    """Write the cluster's objects, keys and volumes to an encrypted FILE, or to a new file in that directory.

    Pods are paused while their volumes are copied. If a volume cannot be read, or changes all the same, the file
    holds the rest and the exit code is 1.
    """
    with imports.quickly():
        from kubeling.cluster.archives.backup.save import default_name, save  # noqa: PLC0415
        from kubeling.cluster.directory import backup_journal, hints, supervisors  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    if layout.has_peers:
        layout = machine_in(data_dir, env, server=True)
    if layout.settings.stores and not layout.has_peers and not supervisors.of(layout, env):
        raise ClusterError(f'a backup needs a running cluster. {hints.stopped(layout)}')
    path = Path(file, default_name(layout, env)) if file.is_dir() else file
    saved = save(layout, path, passphrase(passphrase_file, env, new=True), env, volumes=volumes)
    holds = (
        f'{"all objects and keys" if layout.settings.stores else "the keys"}, and {counted(saved.volumes, "volume")}'
    )
    rest = '' if layout.settings.stores else '; back up the external store too'
    print(f'{path} ({path.stat().st_size / 1e6:.1f} MB) holds {holds}{rest}.', *saved.notes, sep='\n')
    if saved.images:
        print(f'It holds no images, so keep the sources or archives of these: {", ".join(saved.images)}.')
    if saved.missing:
        raise ClusterError('\n'.join(['the backup is incomplete.', *saved.missing]))
    if volumes:
        try:
            require_usable(layout, env)
            with backup_journal.changed(layout, env) as entries:
                entries.succeed(path, env)
        except (ClusterError, OSError) as e:
            print(f'The backup is good, but its time was not recorded: {e}', file=sys.stderr)


@click.command()
@click.argument('file', type=click.Path(exists=True, dir_okay=False, path_type=Path))
@NEW_DATA_DIR
@PASSPHRASE_FILE
@click.option('--name', type=NOT_EMPTY, help='Name of this machine. Default: the host name.')
@click.option(
    '--address',
    type=NOT_EMPTY,
    metavar='IP',
    help='Where the other machines reach this one. Default: found by routing.',
)
@click.option('--nodes', type=click.IntRange(1, NODES_MAX), help='Node agents of a local cluster. Default: as before.')
@click.option(
    '--leave',
    multiple=True,
    type=NOT_EMPTY,
    metavar='NAME',
    help='A machine, volume or NAMESPACE/CLAIM whose data stay as and where they are; may be repeated.',
)
@click.option('--volumes/--no-volumes', default=True, help='Whether the data of volumes and snapshots are restored.')
@click.option('--check', is_flag=True, help='Only verify the file and list what it holds.')
@click.option('--force', is_flag=True, help='Replace the stopped cluster in the data directory.')
@one_line_errors
@settings_options(Command.RESTORE)
def restore(
    file: Path,
    data_dir: Path,
    passphrase_file: Path | None,
    *,
    given: Overrides,
    check: bool,
    force: bool,
    name: str | None,
    address: str | None,
    nodes: int | None,
    leave: tuple[str, ...],
    volumes: bool,
) -> None:
    """Recreate a cluster from a backup, with this machine as its only server."""
    with imports.quickly():
        from kubeling.cluster.archives.backup import restore as restoring  # noqa: PLC0415
        from kubeling.cluster.archives.backup.unpacked import RestoreOptions  # noqa: PLC0415
        from kubeling.cluster.directory import hints, intact  # noqa: PLC0415
        from kubeling.cluster.directory.lock import exclusive_lock  # noqa: PLC0415
        from kubeling.cluster.machines import launch  # noqa: PLC0415
        from kubeling.cluster.settings import configfile  # noqa: PLC0415

    env = Env.real()
    data = forwarding.data_inside() or data_dir.resolve()
    if check:
        return print(*restoring.describe(file, passphrase(passphrase_file, env, new=False)), sep='\n')
    if not forwarding.data_inside():
        _forward_restore(data, completed(given, data), env)
    options = RestoreOptions(name=name, address=address, nodes=nodes, volumes=volumes, leave=frozenset(leave))
    with exclusive_lock(Layout(data), env, starts=True):
        launch.require_stopped(data, env)
        if not force and (env.disk.exists(data / 'cluster.json') or intact.remains(data)):
            raise ClusterError(f'{data} holds a cluster; add --force to replace it, or name another --data-dir.')
        configfile.export(data, env)  # it may name the directory of volumes
        done = asyncio.run(restoring.restore(file, passphrase(passphrase_file, env, new=False), data, options, env))
    start = f'Start it with: kctl {done.layout.command}{hints.data_dir_option(done.layout)}'
    return print(
        *done.notes, f'The cluster is restored, with {counted(len(done.volumes), "volume")}. {start}', sep='\n'
    )


def _forward_restore(data: Path, given: Overrides, env: Env) -> None:
    """Restore into the volume of a container and exit, unless the cluster is to run on this machine."""
    with imports.quickly():
        from kubeling.cluster.container import lifecycle, placement  # noqa: PLC0415

    engine = placement.engine_for(data, given, env)
    if engine:
        with lifecycle.opened(engine, data, given.values.base_image, env, warn):
            forwarding.forward(data, forwarding.named_files())
