"""What the commands for clusters of several machines share: the data directory, secrets as input, `install`."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import click

from kcore import imports
from kcore.env import Env
from kctl.local.layout import ClusterError, Layout, MachineLayout
from kctl.verbs.lib.clusters import DATA_DIR, one_line_errors
from kctl.verbs.lib.errors import CliError


def secret_from(file: Path, option: str, what: str, env: Env) -> str:
    """The content of a file, or a line of standard input for `-`. Raises CliError."""
    try:
        if file != Path('-'):
            return env.disk.read(file).decode().strip()
        return str(
            click.prompt(what, hide_input=True, err=True) if sys.stdin.isatty() else sys.stdin.readline()
        ).strip()
    except (OSError, UnicodeDecodeError) as e:
        raise CliError(f'{option}: {e}') from None


def machine_in(data_dir: Path, env: Env, *, server: bool = False) -> MachineLayout:
    """Raises ClusterError."""
    with imports.quickly():
        from kctl.machines.plan import load_machine, require_server  # noqa: PLC0415

    layout = load_machine(data_dir.resolve(), env)
    require_usable(layout, env)
    if server:
        require_server(layout)
    return layout


def require_usable(layout: Layout, env: Env) -> None:
    """Commands write files, which the machine's own user could not read if root created them."""
    with imports.quickly():
        from kctl.machines import retirement  # noqa: PLC0415

    if why := retirement.reason(layout, env):
        raise ClusterError(f'{why}.')
    if (owner := layout.data.stat().st_uid) != os.geteuid():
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
        from kctl.machines import service  # noqa: PLC0415
        from kctl.machines.plan import load_machine  # noqa: PLC0415

    env, user = Env.real(), os.geteuid() != 0 if user is None else user
    layout = load_machine(data_dir.resolve(), env)
    print(service.unit(layout, user=user).rstrip() if print_only else service.install(layout, env, user=user))


def options_follow_subcommand(ctx: click.Context) -> None:
    """Options before `install` would be ignored."""
    if any(ctx.get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE for name in ctx.params):
        raise click.UsageError(f'options go after `{ctx.invoked_subcommand}`')
