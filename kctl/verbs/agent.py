"""`kctl agent`: make this machine a node of a running cluster, and be its agent in this terminal."""

import asyncio
from functools import cache
from pathlib import Path
from urllib.parse import urlsplit

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.jointokens import ROSTER_ENTRY
from kcore import code_copy, imports
from kcore.env import Env
from kctl.verbs.lib.clusters import agent_data, data_dir_option, one_line_errors
from kctl.verbs.lib.machines import install, options_follow_subcommand, secret_from
from kctl.verbs.lib.settings import configurable, settings_options
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.settings.declaration import Command
from kubeling.cluster.settings.layout import KUBELET_PORT, Layout
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.cluster.settings.systems import require_linux

TOKEN_VARIABLE = 'KUBELING_JOIN_TOKEN'  # noqa: S105 — a name

TOKEN = click.option(
    '--token',
    default='',
    envvar=TOKEN_VARIABLE,
    show_envvar=True,
    help='Join token (`kctl token create`); not needed once the machine has joined.',
)
TOKEN_FILE = click.option(
    '--token-file',
    type=click.Path(dir_okay=False, allow_dash=True, path_type=Path),
    help='File with the join token, or - for standard input: other users of this machine see the flags of processes.',
)
MOVED = click.option(
    '--moved', is_flag=True, help='The data directory has moved here, and is no clone. No other copy of it may run.'
)


@click.group('agent', cls=SuggestingGroup, invoke_without_command=True, subcommand_metavar='[install]')
@click.option('--server', 'servers', default='', help='URL of an API server; several with commas.')
@TOKEN
@TOKEN_FILE
@MOVED
@data_dir_option(
    agent_data,
    'Where the node keeps its credentials and pods. Default: that for which .kubeling-agent stands.',
)
@click.option(
    '--listen', '--address', default='', help='HOST[:PORT] of the kubelet API; the host is the address of the node.'
)
@click.option(
    '--cluster-dns', default='', help='Address of the Service kube-system/kube-dns, which is the DNS server of pods.'
)
@click.pass_context
@one_line_errors
@configurable
@settings_options(Command.AGENT)
def command(
    ctx: click.Context,
    *,
    servers: str,
    token: str,
    token_file: Path | None,
    moved: bool,
    data_dir: Path,
    listen: str,
    cluster_dns: str,
    given: Overrides,
) -> None:
    """Join a cluster and run its pods on this machine, until interrupted."""
    require_linux('`kctl agent`')
    if ctx.invoked_subcommand:
        return options_follow_subcommand(ctx)
    code_copy.enter()
    with imports.quickly():
        from knode.agent.discovery import Invitation, discover_cluster  # noqa: PLC0415
        from knode.agent.join import Credentials  # noqa: PLC0415

    env = Env.real()
    urls = tuple(url(s) for s in servers.split(',') if s)
    secret = cache(lambda: join_token(token, token_file, env))
    if not (Layout.load(data_dir, env) or Layout(data_dir)).has_peers:
        if not urls:
            raise click.UsageError("Missing option '--server'.")
        joined = Credentials(env, data_dir, '', '').good() and not env.disk.exists(data_dir / 'roster.json')
        found = None if joined else asyncio.run(discover_cluster(Invitation(urls, secret()), env))
        if found is None or ROSTER_ENTRY not in found.data:
            with imports.quickly():
                from kubeling.cluster.machines.lone_node import LoneNode  # noqa: PLC0415

            ctx.exit(LoneNode(data_dir, urls[0], given, listen, cluster_dns).run(found, env))
    with imports.quickly():
        from kubeling.cluster.machines import launch  # noqa: PLC0415

    start = launch.Start(
        data=data_dir.resolve(),
        server=False,
        given=_of_machine(given, listen),
        urls=urls,
        token=secret,
        has_token=bool(token or token_file),
        moved=moved,
    )
    return launch.run(start, env)


command.add_command(install)


def _of_machine(given: Overrides, listen: str) -> Overrides:
    """The settings of an agent in a cluster of `kctl server`, whose roster gives the address of the name server."""
    host, _, port = listen.partition(':')
    if port not in ('', str(KUBELET_PORT)):
        raise CommandError(f'--listen: the machines of this cluster use port {KUBELET_PORT}')
    if host:
        given |= override(address=host)
    if not given.values.labels:  # an agent keeps its labels if the option is empty
        given = given.without('labels')
    return given


def join_token(token: str, file: Path | None, env: Env) -> str:
    """The join token from the flag or from its file. Raises CommandError."""
    if file is None:
        return token
    if token:
        raise CommandError(f'--token (or {TOKEN_VARIABLE}) and --token-file exclude each other')
    return secret_from(file, '--token-file', 'Token', env)


def url(text: str, option: str = '--server') -> str:
    """The https URL of an API server, from the value of an option. Raises CommandError."""
    found = text if '://' in text else f'https://{text}'
    if urlsplit(found).scheme != 'https' or not urlsplit(found).hostname:
        raise CommandError(f'{option}: {text!r} is not the https URL of an API server')
    return found.rstrip('/')
