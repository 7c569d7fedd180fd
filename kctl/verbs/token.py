"""`kctl token create | list | delete`: join tokens, with which a new node introduces itself."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.jointokens import (
    CLUSTER_INFO_PATH,
    ROSTER_ENTRY,
    TOKEN_ALPHABET,
    TOKEN_SECRETS_PATH,
    TOKEN_TTLS,
    create_once,
    field_of,
    new_token,
    publish_cluster_info,
    token_secrets,
)
from kcore import imports
from kcore.columns import aligned
from kcore.contracts.clusterdns import NAMESPACE, SERVICE
from kcore.contracts.jointoken import SIGNATURE_PREFIX, JoinToken
from kcore.env import Env
from kctl.verbs.lib.clusters import one_line_errors
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.suggestions import SuggestingGroup
from kctl.verbs.lib.targets import Target
from kctl.verbs.lib.watching import states
from kubeling.cluster.settings.layout import Layout
from kubeling.text.durations import parse_seconds

if TYPE_CHECKING:
    from collections.abc import Sequence

SIGNED_WITHIN_S = 30.0


@click.group('token', cls=SuggestingGroup)
def command() -> None:
    """Manage the tokens with which new nodes join."""


@command.command('create', cls=Verb)
@with_session
@click.option(
    '--role', type=click.Choice(list(TOKEN_TTLS)), default='agent', show_default=True, help='What may join with it.'
)
@click.option('--ttl', help='How long the token is valid; 0 for ever. Default: 24h, or 2h for a server.')
@click.option('--description', default='', help='What it is for.')
@click.option('--print-join-command', 'join', is_flag=True, help='Print the whole command for the new node.')
@one_line_errors
def create(session: Session, role: str, ttl: str | None, description: str, *, join: bool) -> None:
    """Make a token and print it."""
    lasts_s = parse_seconds(ttl or TOKEN_TTLS[role])
    infos = session.http.get(CLUSTER_INFO_PATH, {'fieldSelector': 'metadata.name=cluster-info'}).get('items') or [{}]
    data = infos[0].get('data') or {}
    if ROSTER_ENTRY in data:
        with imports.quickly():
            from knode.agent.discovery import servers_of  # noqa: PLC0415
            from kubeling.cluster.machines import tokens  # noqa: PLC0415

        made = asyncio.run(tokens.create_as(session.config, lasts_s, description, server=role == 'server'))
        urls = ','.join(servers_of(data['kubeconfig']))
        say(f'{tokens.join_command(urls, made)} --token {made.text}' if join else made.text)
        return
    if role == 'server':
        raise CommandError('servers can join only a cluster that was started by `kctl server`')
    token, secret = new_token(lasts_s, description)
    publish_cluster_info(session.http)
    create_once(session.http, TOKEN_SECRETS_PATH, secret)
    if not _gets_signed(session, JoinToken(token)):
        warn('Warning: no controller manager has activated the token yet; nodes cannot join until one does.')
    say(join_command(session, token) if join else token)


def _gets_signed(session: Session, token: JoinToken) -> bool:
    """Wait for the bootstrap signer. A node rejects the cluster until cluster-info has the token's signature."""
    target = Target(session.catalog.find('configmaps'), 'cluster-info', 'kube-public')
    infos = filter(None, states(session, target, SIGNED_WITHIN_S))
    return any(SIGNATURE_PREFIX + token.id in info.get('data', ()) for info in infos)


def join_command(session: Session, token: str) -> str:
    """The `kctl agent` command for a token. It includes the cluster's name server and its private network."""
    from kubeling.cluster.directory.supervisors import data_of  # noqa: PLC0415 — loads psutil

    found = f'kctl agent --server {",".join(session.config.servers)} --token {token}'
    env = Env.real()
    data = data_of(session.flags.files(), session.flags.context, env)
    if data and (layout := Layout.load_or_default(data, env)).settings.is_private:
        found += f' --pod-network private --cluster-cidr {layout.cluster_cidr} --service-cidr {layout.service_cidr}'
    services = session.http.get(
        f'/api/v1/namespaces/{NAMESPACE}/services', {'fieldSelector': f'metadata.name={SERVICE}'}
    )
    return ' '.join([found, *(f'--cluster-dns {s["spec"]["clusterIP"]}' for s in services.get('items') or ())])


@command.command('list', cls=Verb)
@with_session
def list_(session: Session) -> None:
    """List the tokens; their secret halves are not shown."""
    found = token_secrets(session.http)
    rows = [tuple(field_of(s, k) or '<none>' for k in ('token-id', 'expiration', 'description')) for s in found]
    say(aligned([('TOKEN', 'EXPIRES', 'DESCRIPTION'), *rows]))


@command.command('delete', cls=Verb)
@with_session
@click.argument('tokens', nargs=-1, required=True)
def delete(session: Session, tokens: Sequence[str]) -> None:
    """Delete join tokens, given whole or by their ids."""
    numbers = [token.partition('.')[0] for token in tokens]
    for number in numbers:
        if not number or not set(number) <= set(TOKEN_ALPHABET):
            raise CommandError(f'{number!r} is not the id of a token; `kctl token list` shows them')
    for number in numbers:
        session.http.call('DELETE', f'{TOKEN_SECRETS_PATH}/bootstrap-token-{number}')
        say(f'token {number} deleted')
