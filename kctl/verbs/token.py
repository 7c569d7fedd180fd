"""`kctl token create | list | delete`: join tokens, with which a new node introduces itself.

A token is a Secret of kube-system. Beside it the cluster describes itself in the ConfigMap kube-public/cluster-info,
which is public and signed with each token, so that a token's holder can authenticate the cluster.
Source: kubeadm's bootstrap token phase, cluster-bootstrap/token/api.
"""

from __future__ import annotations

import asyncio
import base64
import secrets
import string
from datetime import timedelta
from typing import TYPE_CHECKING

import click

from kcore import imports
from kcore.env import Env
from kcore.meta.clusterdns import NAMESPACE, SERVICE
from kcore.meta.jointoken import SIGNATURE, JoinToken, detached_signature
from kcore.meta.objects import Obj
from kcore.meta.times import format_time
from kctl.machines.grants import PUBLIC_INFO
from kctl.printers import aligned
from kctl.verbs.lib.clusters import one_line_errors
from kctl.verbs.lib.durations import seconds
from kctl.verbs.lib.errors import CliError, Refused
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target
from kctl.verbs.lib.watching import states

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

ALPHABET = string.ascii_lowercase + string.digits
SECRETS = '/api/v1/namespaces/kube-system/secrets'
PUBLIC = '/api/v1/namespaces/kube-public/configmaps'
TYPE = 'bootstrap.kubernetes.io/token'
ROSTER_ENTRY = 'kubeling-roster'
"""The entry of cluster-info that only clusters of `kctl server` have; see `kctl.machines.roster`."""
TTLS = {'agent': '24h', 'server': '2h'}
SIGNED_WITHIN_S = 30.0


@click.group('token')
def command() -> None:
    """Join tokens for new nodes."""


@command.command('create', cls=Verb)
@with_session
@click.option(
    '--role', type=click.Choice(list(TTLS)), default='agent', show_default=True, help='What may join with it.'
)
@click.option('--ttl', help='How long the token is good; 0 for ever. Default: 24h, or 2h for a server.')
@click.option('--description', default='', help='What it is for.')
@click.option('--print-join-command', 'join', is_flag=True, help='Print the whole command for the new node.')
@one_line_errors
def create(session: Session, role: str, ttl: str | None, description: str, *, join: bool) -> None:
    """Make a token and print it."""
    lasts_s = seconds(ttl or TTLS[role])
    infos = session.http.get(PUBLIC, {'fieldSelector': 'metadata.name=cluster-info'}).get('items') or [{}]
    if ROSTER_ENTRY in (data := infos[0].get('data') or {}):
        with imports.quickly():
            from kctl.machines import tokens  # noqa: PLC0415
            from knode.discovery import servers_of  # noqa: PLC0415

        made = asyncio.run(tokens.create_as(session.config, lasts_s, description, server=role == 'server'))
        urls = ','.join(servers_of(data['kubeconfig']))
        say(f'{tokens.join_command(urls, made)} --token {made.text}' if join else made.text)
        return
    if role == 'server':
        raise CliError('servers can join only a cluster that was started by `kctl server`')
    token, secret = new_token(lasts_s, description)
    publish(session)
    _post(session, SECRETS, secret)
    if not _gets_signed(session, JoinToken(token)):
        warn('Warning: no controller manager has activated the token yet; nodes cannot join until one does.')
    say(join_command(session, token) if join else token)


def _gets_signed(session: Session, token: JoinToken) -> bool:
    """Wait for the bootstrap signer. A node rejects the cluster until cluster-info has the token's signature."""
    target = Target(session.catalog.find('configmaps'), 'cluster-info', 'kube-public')
    infos = filter(None, states(session, target, SIGNED_WITHIN_S))
    return any(SIGNATURE + token.id in info.get('data', ()) for info in infos)


def new_token(lasts_s: float, description: str) -> tuple[str, Obj]:
    """A bootstrap token and its Secret."""
    number, secret = (''.join(secrets.choice(ALPHABET) for _ in range(length)) for length in (6, 16))
    data = {
        'token-id': number, 'token-secret': secret, 'description': description,
        'usage-bootstrap-authentication': 'true', 'usage-bootstrap-signing': 'true',
    }  # fmt: skip
    if lasts_s:
        data['expiration'] = format_time(Env.real().clock.wall() + timedelta(seconds=lasts_s))
    return f'{number}.{secret}', {
        'apiVersion': 'v1', 'kind': 'Secret', 'type': TYPE,
        'metadata': {'name': f'bootstrap-token-{number}', 'namespace': 'kube-system'}, 'stringData': data,
    }  # fmt: skip


def join_command(session: Session, token: str) -> str:
    """It also tells the node of the cluster's name servers, where there are some."""
    found = f'kctl agent --server {",".join(session.config.servers)} --token {token}'
    services = session.http.get(
        f'/api/v1/namespaces/{NAMESPACE}/services', {'fieldSelector': f'metadata.name={SERVICE}'}
    )
    return ' '.join([found, *(f'--cluster-dns {s["spec"]["clusterIP"]}' for s in services.get('items') or ())])


@command.command('list', cls=Verb)
@with_session
def list_(session: Session) -> None:
    """The tokens that there are; their secret halves are not shown."""
    found = token_secrets(session)
    rows = [tuple(_plain(s, k) or '<none>' for k in ('token-id', 'expiration', 'description')) for s in found]
    say(aligned([('TOKEN', 'EXPIRES', 'DESCRIPTION'), *rows]))


@command.command('delete', cls=Verb)
@with_session
@click.argument('tokens', nargs=-1, required=True)
def delete(session: Session, tokens: Sequence[str]) -> None:
    """Take tokens (or their first halves) out of use."""
    numbers = [token.partition('.')[0] for token in tokens]
    for number in numbers:
        if not number or not set(number) <= set(ALPHABET):
            raise CliError(f'{number!r} is not the id of a token; `kctl token list` shows them')
    for number in numbers:
        session.http.call('DELETE', f'{SECRETS}/bootstrap-token-{number}')
        say(f'token {number} deleted')


def token_secrets(session: Session) -> list[Obj]:
    return session.http.get(SECRETS, {'fieldSelector': f'type={TYPE}'}).get('items') or []


def publish(session: Session, signers: Iterable[Obj] = ()) -> None:
    """Let the cluster describe itself, as it is now. Raises CliError, Refused.

    signers: Secrets of tokens that sign in the same write, so that they work without a gap.
    """
    content = description(session.config.servers, session.config.ca_data)
    data = {'kubeconfig': content}
    for secret in signers:
        if _plain(secret, 'usage-bootstrap-signing') == 'true':
            number = _plain(secret, 'token-id')
            data[SIGNATURE + number] = detached_signature(content, number, _plain(secret, 'token-secret'))
    meta = {'name': 'cluster-info', 'namespace': 'kube-public'}
    if not _post(session, PUBLIC, {'kind': 'ConfigMap', 'metadata': meta, 'data': data}):
        merge = {'Content-Type': 'application/merge-patch+json'}
        session.http.call('PATCH', f'{PUBLIC}/cluster-info', None, {'data': data}, merge)
    for resource, obj in PUBLIC_INFO:
        _post(session, resource.path('kube-public'), obj)


def description(servers: Sequence[str], authority: bytes | None) -> str:
    """A kubeconfig without a user: where the cluster is, and whom to trust. Raises CliError."""
    import yaml  # noqa: PLC0415 — only here

    if authority is None:
        raise CliError('the kubeconfig names no certificate-authority, so a new node could not tell this cluster')
    data = base64.b64encode(authority).decode()
    clusters = [
        {'name': name, 'cluster': {'server': server, 'certificate-authority-data': data}}
        for name, server in zip(('', *(f'kubeling-{n}' for n in range(2, 99))), servers, strict=False)
    ]
    return str(yaml.safe_dump({'apiVersion': 'v1', 'kind': 'Config', 'clusters': clusters}, sort_keys=False))


def _post(session: Session, path: str, obj: Obj) -> bool:
    """False when it is there already."""
    try:
        session.http.call('POST', path, None, obj)
    except Refused as e:
        if e.reason == 'AlreadyExists':
            return False
        warn(f'error: {obj["kind"]} {obj["metadata"]["name"]} was not created')
        raise
    return True


def _plain(secret: Obj, key: str) -> str:
    return base64.b64decode((secret.get('data') or {}).get(key) or '').decode(errors='replace')
