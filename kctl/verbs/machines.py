"""`kctl machines [remove]` and `upgrade`: operate a cluster of several machines."""

import asyncio
from pathlib import Path

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.lib.clusters import DATA_DIR, DIRECTORY, SHOWN_HELP, meant_data, one_line_errors
from kctl.verbs.lib.machines import machine_in, operations_in, options_follow_subcommand
from kctl.verbs.lib.settings import settings_options
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.overrides import Overrides
from kubeling.text.durations import parse_seconds


@click.group('machines', cls=SuggestingGroup, invoke_without_command=True, subcommand_metavar='[remove NAME]')
@click.option('--data-dir', type=DIRECTORY, help=SHOWN_HELP)
@click.option('-o', '--output', type=click.Choice(['json']), help='Also gives certificate expiry and clock offsets.')
@click.pass_context
@one_line_errors
def command(ctx: click.Context, data_dir: Path | None, output: str | None) -> None:
    """Show the machines of the cluster, its leaders, and what may fail now. Run it on a server."""
    with imports.quickly():
        from kubeling.cluster.machines.report import show  # noqa: PLC0415

    env = Env.real()
    if ctx.invoked_subcommand:
        options_follow_subcommand(ctx)
        return
    layout = machine_in(meant_data(ctx, data_dir, only_shows=True), env, server=True)
    if not asyncio.run(show(layout, env, json=output == 'json')):
        ctx.exit(1)


@command.command()
@click.argument('name')
@DATA_DIR
@click.option('--force', is_flag=True, help='Even if the machine is unreachable, or has pods without a controller.')
@click.option('--timeout', default='5m', show_default=True, help='How long to wait for the drain; 0: no limit.')
@one_line_errors
def remove(name: str, data_dir: Path, timeout: str, *, force: bool) -> None:
    """Drain a machine, take it out of the cluster and revoke its certificates."""
    with imports.quickly():
        from kubeling.cluster.machines import removal  # noqa: PLC0415

    env = Env.real()
    layout = machine_in(data_dir, env, server=True)
    asyncio.run(removal.remove(layout, name, env, force=force, timeout_s=parse_seconds(timeout)))


@click.command()
@DATA_DIR
@click.option('--check', is_flag=True, help='Only show what is possible now, and what would be deprecated or refused.')
@click.option('--force', is_flag=True, help='Skip that check.')
@one_line_errors
@settings_options(Command.UPGRADE)
def upgrade(data_dir: Path, given: Overrides, *, check: bool, force: bool) -> None:
    """Upgrade this machine to the release of this kctl, or the cluster to another Kubernetes. Pods keep running."""
    operations_in(data_dir).upgrade(given.release, check=check, force=force)
