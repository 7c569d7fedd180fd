"""`kctl server`: run this machine as a server of a cluster of several machines."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.agent import TOKEN, TOKEN_FILE, join_token, url
from kctl.verbs.lib.clusters import (
    COMPONENT_PODS,
    DEVICES,
    NOT_EMPTY,
    configurable,
    data_dir_option,
    one_line_errors,
    programs_option,
)
from kctl.verbs.lib.machines import NODE_TAINT, install, options_follow_subcommand
from kctl.verbs.lib.suggestions import Commands
from kubeling.cluster.release import release_options, take_wish
from kubeling.cluster.settings.backups import backup_options
from kubeling.cluster.settings.images import image_options
from kubeling.cluster.settings.layout import PORT_BASE_MAX
from kubeling.cluster.settings.network import network_options


@click.group('server', cls=Commands, invoke_without_command=True, subcommand_metavar='[install]')
@data_dir_option(Path('.kubeling'))
@click.option(
    '--join', type=NOT_EMPTY, metavar='URL', help='Join the cluster of this server. Default: start a new cluster.'
)
@TOKEN
@TOKEN_FILE
@click.option('--recover', is_flag=True, help='After most servers are lost for good: continue with this one alone.')
@click.option('--name', type=NOT_EMPTY, help='Name of the machine and its node. Default: the host name.')
@click.option(
    '--address',
    type=NOT_EMPTY,
    metavar='IP',
    help='Where the other machines reach this one. Default: found by routing.',
)
@click.option(
    '--tls-san', 'tls_sans', multiple=True, help='Another name or address of the API server; may be repeated.'
)
@click.option('--labels', help='Further node labels, a=b,c=d.')
@NODE_TAINT
@click.option('--disable-agent/--enable-agent', default=None, help='Run no pods on this server. Default: run pods.')
@programs_option('refuse')
@COMPONENT_PODS
@DEVICES
@click.option(
    '--network',
    type=click.Choice(['carrier', 'routes', 'vxlan']),
    help='First server: how pods reach other machines. routes and vxlan need root. Default: carrier.',
)
@click.option('--storage', metavar='URL', help='An external store, such as etcd://a,b,c. No store member runs then.')
@click.option(
    '--port-base',
    type=click.IntRange(1024, PORT_BASE_MAX),
    help='First server: first port of all servers; API servers listen on this port + 3 (6440).',
)
@release_options
@network_options
@image_options
@backup_options
@click.pass_context
@one_line_errors
@configurable
def command(
    ctx: click.Context,
    *,
    data_dir: Path,
    join: str | None,
    token: str,
    token_file: Path | None,
    recover: bool,
    **given: Any,
) -> None:
    """Run a store member, an API server, the controllers and a node on this machine, until interrupted.

    The options are saved in the data directory, so later starts need none.
    """
    if ctx.invoked_subcommand:
        return options_follow_subcommand(ctx)
    if join and recover:
        raise click.UsageError('--join and --recover exclude each other')
    if join and given['network']:
        raise click.UsageError('--network is chosen once, on the first server')
    if not join and (token_file or ctx.get_parameter_source('token') is click.core.ParameterSource.COMMANDLINE):
        raise click.UsageError('a token needs --join URL')
    with imports.quickly():
        from kubeling.cluster.machines import launch  # noqa: PLC0415
        from kubeling.cluster.machines.settings import Options  # noqa: PLC0415

    env = Env.real()
    urls = tuple(url(text, '--join') for text in (join or '').split(',') if text)
    if join and not urls:
        raise click.UsageError('--join names no server')
    given['tls_sans'] = given['tls_sans'] or None
    wish = take_wish(given)
    start = launch.Start(
        data=data_dir.resolve(),
        server=True,
        options=Options(**given),
        urls=urls,
        recover=recover,
        token=lambda: join_token(token, token_file, env),
        wish=wish,
    )
    return launch.run(start, env)


command.add_command(install)
