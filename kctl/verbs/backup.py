"""`kctl backup` and `kctl restore`."""

from __future__ import annotations

import asyncio
import os
import shlex
import sys
from pathlib import Path

import click

from kcore import imports
from kcore.env import Env
from kctl.local.layout import ClusterError, Layout, MachineLayout
from kctl.verbs.lib.clusters import DATA_DIR, data_dir_option, loaded, one_line_errors
from kctl.verbs.lib.machines import machine_in, secret_from

PASSPHRASE_VARIABLE = 'KUBELING_BACKUP_PASSPHRASE'  # noqa: S105 — a name
PASSPHRASE_FILE = click.option(
    '--passphrase-file',
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    help=f'File with the passphrase; - for standard input. Default: ${PASSPHRASE_VARIABLE}, else a prompt.',
)


def _passphrase(file: Path | None, env: Env, *, new: bool) -> str:
    if file is not None:
        found = secret_from(file, '--passphrase-file', 'Passphrase', env)
    elif not (found := os.environ.get(PASSPHRASE_VARIABLE, '')) and sys.stdin.isatty():
        found = click.prompt('Passphrase', hide_input=True, confirmation_prompt=new, err=True)
    if not found.strip():
        raise ClusterError(f'a backup needs a passphrase; give --passphrase-file or set {PASSPHRASE_VARIABLE}.')
    return found.strip()


@click.command()
@click.argument('file', type=click.Path(path_type=Path))
@DATA_DIR
@PASSPHRASE_FILE
@one_line_errors
def backup(file: Path, data_dir: Path, passphrase_file: Path | None) -> None:
    """Write the cluster's objects and keys to an encrypted FILE, or to a new file in that directory."""
    with imports.quickly():
        from kctl.machines import backups  # noqa: PLC0415

    env = Env.real()
    layout = loaded(data_dir, env)
    if isinstance(layout, MachineLayout):
        layout = machine_in(data_dir, env, server=True)
    if file.is_dir():
        file /= f'{layout.context}-{env.clock.wall():%Y%m%d-%H%M%S}.backup'
    size = asyncio.run(backups.save(layout, file, _passphrase(passphrase_file, env, new=True), env))
    holds = 'all objects and keys, but no volumes' if layout.stores else 'only the keys; back up the external store too'
    print(f'{file} ({size / 1e6:.1f} MB) holds {holds}.')


@click.command()
@click.argument('file', type=click.Path(exists=True, dir_okay=False, path_type=Path))
@data_dir_option(Path('.kubeling'))
@PASSPHRASE_FILE
@click.option('--name', help='Name of this machine. Default: the host name.')
@click.option('--address', metavar='IP', help='Where the other machines reach this one. Default: found by routing.')
@click.option('--force', is_flag=True, help='Replace the stopped cluster in the data directory.')
@one_line_errors
def restore(
    file: Path, data_dir: Path, passphrase_file: Path | None, *, name: str | None, address: str | None, force: bool
) -> None:
    """Recreate a cluster from a backup, with this machine as its only server."""
    with imports.quickly():
        from kctl.local.lock import exclusive  # noqa: PLC0415
        from kctl.machines import backups, launch  # noqa: PLC0415
        from kctl.machines.settings import Options  # noqa: PLC0415

    env, data = Env.real(), data_dir.resolve()
    with exclusive(Layout(data), env):
        launch.require_stopped(data, env)
        if Layout.load(data, env) is not None and not force:
            raise ClusterError(f'{data} holds a cluster; add --force to replace it, or name another --data-dir.')
        passphrase = _passphrase(passphrase_file, env, new=False)
        layout = asyncio.run(backups.restore(file, passphrase, data, Options(name=name, address=address), env))
    verb = 'server' if isinstance(layout, MachineLayout) else 'cluster up'
    print(f'The cluster is restored. Start it with: kctl {verb} --data-dir {shlex.quote(str(data_dir))}')
