"""Find and authenticate a cluster with a join token, or explain why that fails.

Source: kubeadm's token discovery (cmd/kubeadm/app/discovery/token).
"""

import asyncio
import base64
import errno
import hashlib
import socket
import ssl
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any

import aiohttp
import orjson
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import ClientConfig
from kcore.contracts.jointoken import SIGNATURE_PREFIX, JoinToken, is_signed_by
from kcore.contracts.revocation import BACKDATE
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.times import format_time
from kcore.network import http

ANSWER_S = 20.0
ANSWER_BYTES_MAX = 4 * 1024 * 1024
INFO_PATH = CONFIGMAPS.path('kube-public', 'cluster-info')
NEW_TOKEN = '`kctl token create` on a server prints a new one'  # noqa: S105 — a hint


class JoinError(Exception):
    """Joining failed. The message is one sentence for the user."""


class NotAdmitted(JoinError):
    """An API server runs, but does not let this client read cluster-info."""


@dataclass(frozen=True, slots=True)
class Invitation:
    """The API server URLs and the join token with which a machine joins a cluster."""

    servers: tuple[str, ...]
    token: str


@dataclass(frozen=True, slots=True)
class DiscoveredCluster:
    """What a joining machine has learned about an authenticated cluster."""

    token: JoinToken
    authority: bytes
    access: ClientConfig
    """A client configuration with the join token as its credential."""
    data: dict[str, str]
    """The data of the ConfigMap cluster-info. The token's signature covers only its entry `kubeconfig`."""


async def discover_cluster(invitation: Invitation, env: Env) -> DiscoveredCluster:
    """Find and authenticate the cluster of an invitation. Raises JoinError."""
    token = JoinToken.parse(invitation.token)
    if token is None:
        raise JoinError('a token looks like abcdef.0123456789abcdef[:…]; `kctl token create` prints one')
    where = ', '.join(invitation.servers)
    data, their_time = await cluster_info(invitation.servers, env)
    content = data.get('kubeconfig', '')
    ahead = env.clock.wall() - their_time
    authority = authority_of(content)
    if not is_signed_by(content, data.get(f'{SIGNATURE_PREFIX}{token.id}', ''), token.bearer):
        raise JoinError(_rejection(token, where, authority, their_time))
    if abs(ahead) >= BACKDATE:
        how = f'{abs(ahead).total_seconds() / 60:.0f} minutes {"ahead of" if ahead.days >= 0 else "behind"}'
        raise JoinError(f'the clock of this machine is {how} that of {where}; synchronize them, with NTP for example')
    servers = servers_of(content) or invitation.servers
    return DiscoveredCluster(token, authority, ClientConfig(servers, authority, token=token.bearer), data)


def _rejection(token: JoinToken, where: str, authority: bytes, now: datetime) -> str:
    if not token.authority:
        return f'the cluster at {where} does not know this token (it may have expired), or is not yours'
    if token.authority not in fingerprints(authority):
        return f'this token belongs to another cluster: {where} has a different certificate authority'
    if 0 < token.expires <= now.timestamp() + 1:
        return f'this token expired at {format_time(datetime.fromtimestamp(token.expires, UTC))}; {NEW_TOKEN}'
    return f'the cluster at {where} does not know this token: it is mistyped or was deleted; {NEW_TOKEN}'


async def cluster_info(servers: tuple[str, ...], env: Env) -> tuple[dict[str, str], datetime]:
    """Fetch cluster-info's data and the server's time. No credential is sent to the unauthenticated server."""
    async with Client(ClientConfig(servers, insecure=True), env, user_agent='knode/join') as client:
        return await read_cluster_info(client)


async def read_cluster_info(client: Client) -> tuple[dict[str, str], datetime]:
    """Fetch cluster-info's data and the server's time with this client. Raises JoinError."""
    where = ', '.join(client.config.servers)
    try:
        async with (
            asyncio.timeout(ANSWER_S),
            await client.request('GET', INFO_PATH) as answer,
        ):
            body = orjson.loads(await http.read_all(answer, ANSWER_BYTES_MAX))
        if answer.status in {401, 403}:
            raise NotAdmitted(
                f'{where} refuses the anonymous request with which a machine joins ({body["message"]}); '
                f'allow it for {INFO_PATH}, as `kctl help security#authentication` shows'
            )
        if answer.status != 200:
            raise JoinError(f'{where} does not describe its cluster: {body["message"]}')
        date = answer.headers.get('Date')
        data = {key: str(value) for key, value in body['data'].items()}
        return data, parsedate_to_datetime(date).astimezone(UTC) if date else client.env.clock.wall()
    except (ClientError, aiohttp.ClientError, TimeoutError) as e:
        raise JoinError(explain_unreachable(where, e.__cause__ or e)) from e
    except (ValueError, KeyError, TypeError, AttributeError) as e:
        raise JoinError(f'{where} is not a Kubernetes API server') from e


def explain_unreachable(where: str, error: BaseException) -> str:
    """Why a connection failed, with a remedy."""
    cause = error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error
    if isinstance(cause, socket.gaierror):
        return f'the host name of {where} cannot be resolved; use its address'
    if isinstance(cause, ssl.SSLError | aiohttp.ClientResponseError):
        return f'{where} does not serve HTTPS; check the port'
    if isinstance(cause, OSError) and cause.errno == errno.ECONNREFUSED:
        return f'{where} refuses connections; check that the server runs and that the port is open'
    return f'{where} does not answer; check that the server runs and that no firewall closes the port'


def fingerprints(authorities: bytes) -> list[str]:
    """The fingerprints of the public keys in these PEM certificates."""
    keys = (c.public_key() for c in x509.load_pem_x509_certificates(authorities))
    encoded = (key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo) for key in keys)
    return [hashlib.sha256(der).hexdigest()[:16] for der in encoded]


def _clusters(content: str) -> list[dict[str, Any]]:
    try:
        return [c['cluster'] for c in yaml.safe_load(content)['clusters']]
    except (yaml.YAMLError, KeyError, TypeError) as e:
        raise JoinError(f'cluster-info holds no kubeconfig: {e}') from e


def servers_of(content: str) -> tuple[str, ...]:
    """The API server URLs in cluster-info's kubeconfig. Raises JoinError."""
    return tuple(str(c['server']) for c in _clusters(content) if c.get('server'))


def authority_of(content: str) -> bytes:
    """The certificate authority in cluster-info's kubeconfig. Raises JoinError."""
    clusters = _clusters(content)
    if not clusters or not clusters[0].get('certificate-authority-data'):
        raise JoinError('cluster-info names no certificate-authority')
    return base64.b64decode(clusters[0]['certificate-authority-data'])
