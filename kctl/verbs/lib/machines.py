"""What the commands for clusters of several machines share: the data directory, secrets as input, `install`."""

from __future__ import annotations

import io
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kclient.blocking.errors import CommandError
from kcore import imports, textfile
from kcore.env import Env
from kcore.env.disk import FILE_BYTES_MAX, read_whole
from kctl.verbs.lib.clusters import DATA_DIR, loaded, one_line_errors, require_outside
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout, MachineLayout

if TYPE_CHECKING:
    from kubeling.cluster.lifecycle.operations import ClusterOperations


def secret_from(file: Path, option: str, what: str, env: Env) -> str:
    """The content of a file, or a line of standard input for `-`. Raises CommandError."""
    try:
        if file != Path('-'):
            return env.disk.read(file).decode('utf-8-sig').strip()
        if sys.stdin.isatty():
            return str(click.prompt(what, hide_input=True, err=True)).strip()
        line = sys.stdin.buffer.readline(FILE_BYTES_MAX + 1)  # the next line may be another secret
        return read_whole(io.BytesIO(line), 'standard input', FILE_BYTES_MAX).decode('utf-8-sig').strip()
    except OSError as e:
        raise CommandError(f'{option}: {e}') from None
    except UnicodeDecodeError as e:  # `textfile.decode` would refuse a NUL, which a backup's passphrase may have
        raise CommandError(str(textfile.NotUtf8(option, e.start))) from None


def machine_in(data_dir: Path, env: Env, *, server: bool = False) -> MachineLayout:
    """The layout of the machine in a data directory. Raises ClusterError."""
    with imports.quickly():
        from kubeling.cluster.machines.plan import load_machine, require_server  # noqa: PLC0415

    require_outside()
    layout = load_machine(data_dir.resolve(), env)
    require_usable(layout, env)
    if server:
        require_server(layout)
    return layout


def operations_in(data_dir: Path) -> ClusterOperations:
    """Return the operations for a data directory: those of a local cluster, or of one machine among several.

    Raises ClusterError.
    """
    env = Env.real()
    layout = loaded(data_dir, env)
    with imports.quickly():
        if layout.has_peers:
            from kubeling.cluster.machines.operations import MachineOperations  # noqa: PLC0415

            return MachineOperations(machine_in(data_dir, env), env)
        from kubeling.cluster.lifecycle.operations import LocalOperations  # noqa: PLC0415

        return LocalOperations(layout, env)


def require_usable(layout: Layout, env: Env) -> None:
    """Refuse a retired machine, or another user's directory: its owner could not read the files that we write."""
    with imports.quickly():
        from kubeling.cluster.machines import retirement  # noqa: PLC0415

    why = retirement.reason(layout, env)
    if why:
        raise ClusterError(f'{why}.')
    owner = layout.data.stat().st_uid
    if owner != os.geteuid():
        raise ClusterError(f'{layout.data} belongs to user {owner}; run this command as that user.')


@click.command()
@DATA_DIR
@click.option(
    '--user/--system', default=None, help='A unit of your user, or of the system. Default: --system for root.'
)
@click.option('--print', 'print_only', is_flag=True, help='Print the unit and change nothing.')
@one_line_errors
def install(data_dir: Path, *, user: bool | None, print_only: bool) -> None:
    """Install a systemd unit that starts this machine at boot."""
    with imports.quickly():
        from kubeling.cluster.machines import service  # noqa: PLC0415
        from kubeling.cluster.machines.plan import load_machine  # noqa: PLC0415

    env = Env.real()
    user = os.geteuid() != 0 if user is None else user
    layout = load_machine(data_dir.resolve(), env)
    print(service.unit(layout, user=user).rstrip() if print_only else service.install(layout, env, user=user))


def options_follow_subcommand(ctx: click.Context) -> None:
    """Refuse options before `install`, where they would be ignored."""
    if any(ctx.get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE for name in ctx.params):
        raise click.UsageError(f'options go after `{ctx.invoked_subcommand}`')
