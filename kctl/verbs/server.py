"""`kctl server`: run this machine as a server of a cluster of several machines."""

from pathlib import Path

import click

from kcore import code_copy, imports
from kcore.env import Env
from kctl.verbs.agent import MOVED, TOKEN, TOKEN_FILE, join_token, url
from kctl.verbs.lib.clusters import NEW_DATA_DIR, NOT_EMPTY, one_line_errors
from kctl.verbs.lib.machines import install, options_follow_subcommand
from kctl.verbs.lib.settings import completed, configurable, settings_options
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.overrides import Overrides
from kubeling.cluster.settings.systems import require_linux


@click.group('server', cls=SuggestingGroup, invoke_without_command=True, subcommand_metavar='[install]')
@NEW_DATA_DIR
@click.option(
    '--join', type=NOT_EMPTY, metavar='URL', help='Join the cluster of this server. Default: start a new cluster.'
)
@TOKEN
@TOKEN_FILE
@MOVED
@click.option('--recover', is_flag=True, help='After the quorum is lost for good: continue with this server alone.')
@click.pass_context
@one_line_errors
@configurable
@settings_options(Command.SERVER)
def command(
    ctx: click.Context,
    *,
    data_dir: Path,
    join: str | None,
    token: str,
    token_file: Path | None,
    moved: bool,
    recover: bool,
    given: Overrides,
) -> None:
    """Run a store member, an API server, the controllers and a node on this machine, until interrupted.

    The options are saved in the data directory, so later starts need none.
    """
    require_linux('`kctl server`')
    if ctx.invoked_subcommand:
        return options_follow_subcommand(ctx)
    if join and recover:
        raise click.UsageError('--join and --recover exclude each other')
    if join and 'network' in given:
        raise click.UsageError('--network is chosen once, on the first server')
    if not join and (token_file or ctx.get_parameter_source('token') is click.core.ParameterSource.COMMANDLINE):
        raise click.UsageError('a token needs --join URL')
    code_copy.enter()
    with imports.quickly():
        from kubeling.cluster.machines import launch  # noqa: PLC0415

    env = Env.real()
    urls = tuple(url(text, '--join') for text in (join or '').split(',') if text)
    if join and not urls:
        raise click.UsageError('--join names no server')
    start = launch.Start(
        data=data_dir.resolve(),
        server=True,
        given=given if join else completed(given, data_dir),
        urls=urls,
        recover=recover,
        token=lambda: join_token(token, token_file, env),
        moved=moved,
    )
    return launch.run(start, env)


command.add_command(install)
