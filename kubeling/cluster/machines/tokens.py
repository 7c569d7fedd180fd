"""Join tokens of a cluster of several machines. A server's token also unlocks an encrypted copy of the shared keys."""

import asyncio

from kclient.api import Client
from kclient.blocking.grants import role_with_binding
from kclient.blocking.jointokens import new_token
from kclient.kubeconfig import ClientConfig
from kcore.contracts.jointoken import SIGNATURE_PREFIX, JoinToken
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.meta.objects import name_of, owner_ref
from kcore.meta.times import parse_time
from knode.agent.discovery import fingerprints
from kubeling.cluster.directory import projects
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import keys, roster, sealing
from kubeling.cluster.reports.waiting import START_TIMEOUT_S, seen
from kubeling.cluster.settings.layout import Layout, MachineLayout


async def create(client: Client, lasts_s: float, description: str, server: MachineLayout | None) -> JoinToken:
    """Create a join token and wait until it works. server: the source of the keys for a server's token, else None."""
    bearer, secret = new_token(lasts_s, description)
    end = secret['stringData'].get('expiration')
    authority = fingerprints(client.config.ca_data or b'')[0]
    token = JoinToken(
        bearer, authority, int(parse_time(end).timestamp()) if end else 0, sealing.new_key() if server else ''
    )
    owner = {'ownerReferences': [owner_ref(await client.create(SECRETS, secret), SECRETS)]}
    if server is not None:
        copy = keys.SharedKeys.read(server.pki, client.env, server.settings.storage).to_secret(token.id, token.key)
        name = name_of(copy)
        access = role_with_binding(name, f'User/system:bootstrap:{token.id}', 'secrets', f'{keys.NAMESPACE}/{name}')
        for resource, obj in ((SECRETS, copy), *access):
            await client.create(resource, obj | {'metadata': obj['metadata'] | owner})
    signature = SIGNATURE_PREFIX + token.id
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            await seen(
                client, CONFIGMAPS, roster.NAMESPACE, lambda maps: any(signature in m.get('data', ()) for m in maps)
            )
    except TimeoutError as e:
        raise ClusterError('no controller manager has activated the token; see `kctl machines`.') from e
    return token


async def create_as(access: ClientConfig, lasts_s: float, description: str, *, server: bool) -> JoinToken:
    """Create a join token with a user's kubeconfig.

    The keys for a server come from the data directory that has that kubeconfig, or for which its folder stands.
    """
    env = Env.real()
    source = None
    if server:
        folder = access.origin.path.resolve().parent if access.origin else None
        layout = Layout.load(projects.data_of(folder, env), env) if folder else None
        if not isinstance(layout, MachineLayout):
            raise ClusterError("create a server's token on a server, with the kubeconfig in its data directory.")
        source = layout
    async with Client(access, env, user_agent='kctl') as client:
        return await create(client, lasts_s, description, source)


def join_command(url: str, token: JoinToken) -> str:
    return f'kctl server --join {url}' if token.key else f'kctl agent --server {url}'
