"""The roster: which servers the cluster has, which machines were removed, and which keys are current.

It is an entry of the public ConfigMap kube-public/cluster-info, so that new and removed machines can read it too. Only
servers can change it, because it is signed with the key of the cluster's authority. Each machine saves the newest
roster that it has seen, and starts from that.
"""

import asyncio
import base64
import contextlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import datetime

from pydantic import BaseModel

from kclient.api import Client
from kclient.blocking.jointokens import ROSTER_ENTRY, public_kubeconfig
from kclient.certificates import validity_period
from kclient.errors import ConfigError, NotFound
from kclient.kubeconfig import ClientConfig, load
from kclient.retry import retry_on_conflict
from kcore.contracts.jointoken import SIGNATURE_PREFIX, detached_signature
from kcore.env import Env
from kcore.ip import join_address
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.statefile import add_checksum, verify_checksum
from knode.agent.discovery import JoinError, NotAdmitted, cluster_info, read_cluster_info
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.certificates import Authority, signed_by
from kubeling.cluster.settings.layout import PORTS, Layout
from kubeling.cluster.settings.model import LOOPBACK, REMEMBERED
from kubeling.cluster.settings.overrides import Overrides

NAMESPACE = 'kube-public'
NAME = 'cluster-info'
FILE = 'roster.json'
KEYS_ANNOTATION = 'kubeling.dev/keys-generation'
"""The Node annotation with the generation of keys that its machine has installed."""
ANSWER_S = 4.0
"""How long an API server may take to send the roster before it counts as not answering."""
REMOVED_MAX = 200
"""Most removed machines that the roster remembers. The certificates of earlier ones stay revoked."""


class Server(BaseModel, extra='allow'):
    uid: str
    ip: str
    member: int = 0
    """The Raft id of the server's store member; 0 with an external store."""
    version: str
    registry_port: int = 0
    """The port of localhost at which the server has the cluster's registry; 0 if it has none."""


class Roster(BaseModel, extra='allow'):
    """The cluster's signed list of servers. Unknown fields are kept, since a newer release may have written them."""

    origin: str = ''
    """The cluster's id, which no rotation, recovery or restore changes; a stored roster may have none."""
    epoch: int
    """A number that grows when a restore or a recovery starts a new history of the store."""
    serial: int = 0
    """A number that grows with every change; 0 if the roster is not published yet."""
    name: str
    port_base: int
    authority: str
    keys: str
    """The generation of the shared keys."""
    servers: dict[str, Server] = {}
    removed: list[str] = []
    """The uids of the removed machines."""
    signals: dict[str, tuple[str, str]] = {}
    """Server → component and signal: requests of `kctl cluster kill`."""
    machine_programs: str = 'allow'
    pod_network: str = LOOPBACK
    pod_range: str = ''
    service_range: str = ''

    @property
    def cluster(self) -> str:
        """The name of the store's cluster. Members and clients refuse those of another epoch."""
        return f'kubeling-{self.epoch}'

    @property
    def cluster_id(self) -> str:
        """The cluster's id. Without an `origin` all machines derive the same one, and the next epoch keeps it."""
        return self.origin or f'{self.name}-{self.epoch}'

    @property
    def uids(self) -> set[str]:
        """The uids of the servers and of the removed machines."""
        return {*self.removed, *(server.uid for server in self.servers.values())}

    @property
    def settings(self) -> Overrides:
        """The settings that a machine gets from the cluster when it joins."""
        return Overrides({name: getattr(self, name) for name in Roster.model_fields if name in REMEMBERED})

    @property
    def order(self) -> tuple[int, int]:
        return self.epoch, self.serial

    def registry_server(self, *, without: str = '') -> str:
        """The name of the server that has the cluster's registry; empty if none has."""
        return min((name for name, one in self.servers.items() if one.registry_port and name != without), default='')

    def api(self, server: Server) -> tuple[str, int]:
        return server.ip, self.port_base + PORTS['api'][0]

    def store(self, server: Server) -> tuple[str, int]:
        return server.ip, self.port_base + PORTS['store'][0]

    def url(self, server: Server) -> str:
        return f'https://{join_address(*self.api(server))}'

    def urls(self, *, without: str = '') -> list[str]:
        return [self.url(server) for name, server in self.servers.items() if name != without]

    def save(self, layout: Layout, env: Env) -> None:
        env.disk.replace(layout.data / FILE, add_checksum(self.model_dump_json(indent=2).encode()))

    @staticmethod
    def load(layout: Layout, env: Env) -> Roster:
        """The roster that this machine has saved. Raises ClusterError."""
        try:
            return Roster.model_validate(verify_checksum(env.disk.read(layout.data / FILE)))
        except (FileNotFoundError, ValueError) as e:
            raise ClusterError(
                f'{layout.data / FILE} is missing or damaged; copy it from another machine of the cluster. '
                'If this is its only server, `kctl server --recover` writes a new one.'
            ) from e

    @staticmethod
    def of(layout: Layout, env: Env) -> Roster | None:
        """The saved roster; None for a local cluster. Raises ClusterError."""
        return Roster.load(layout, env) if layout.has_peers else None


def verified(data: Mapping[str, str], authority: str) -> Roster | None:
    """The roster in the data of cluster-info, if that authority signed it."""
    signature, _, text = data.get(ROSTER_ENTRY, '').partition('\n')
    with contextlib.suppress(ValueError):
        if signed_by(authority.encode(), text.encode(), base64.b64decode(signature)):
            return Roster.model_validate_json(text)
    return None


def newest(*rosters: Roster | None) -> Roster:
    return max(filter(None, rosters), key=lambda roster: roster.order)


async def change(client: Client, layout: Layout, edit: Callable[[Roster], object] = lambda roster: None) -> Roster:
    """On a server: edit the roster and publish it. A missing or outdated one is replaced by the saved one."""
    env = client.env

    async def attempt() -> Roster:
        try:
            info = await client.get(CONFIGMAPS, NAME, NAMESPACE)
        except NotFound:
            info = await client.create(CONFIGMAPS, {'metadata': {'name': NAME, 'namespace': NAMESPACE}})
        saved = Roster.load(layout, env)
        data = info.get('data') or {}
        published = verified(data, saved.authority)
        roster = newest(published, saved).model_copy(deep=True)
        if roster.epoch > saved.epoch:
            raise ClusterError('the cluster was recovered or restored without this server.')
        # A recovered server publishes its epoch before another joins. After that, an earlier one is another store's.
        if published and published.epoch < saved.epoch and len(saved.servers) > 1 and layout.settings.stores:
            raise ClusterError('the servers that answer are from before a recovery or a restore; see `kctl machines`.')
        edit(roster)
        if roster != published:
            roster.serial += 1
            text = roster.model_dump_json()
            content = public_kubeconfig(roster.urls(), roster.authority.encode())
            signature = base64.b64encode(Authority(layout.pki, env).sign(text.encode())).decode()
            data |= {ROSTER_ENTRY: f'{signature}\n{text}', 'kubeconfig': content}
            await client.update(CONFIGMAPS, info | {'data': data | await _token_signatures(client, data)})
        return roster

    return await retry_on_conflict(env, attempt)


async def _token_signatures(client: Client, data: Mapping[str, str]) -> dict[str, str]:
    """Sign cluster-info with each token at once.

    Waiting for the bootstrap signer would make a joining machine reject it.
    """
    found = {}
    for token_id in (key.removeprefix(SIGNATURE_PREFIX) for key in data if key.startswith(SIGNATURE_PREFIX)):
        with contextlib.suppress(NotFound):
            token = await client.get(SECRETS, f'bootstrap-token-{token_id}', 'kube-system')
            secret = base64.b64decode(token['data']['token-secret']).decode()
            found[SIGNATURE_PREFIX + token_id] = detached_signature(data['kubeconfig'], token_id, secret)
    return found


class Survey:
    """Reads the roster from each API server. An answer also proves that the server reaches a majority of the store.

    It asks anonymously where it may, so that a machine whose certificate is revoked or has expired learns its fate.
    """

    def __init__(self, layout: Layout, env: Env) -> None:
        self._kubeconfig = layout.kubeconfig
        self._env = env
        self._clients: dict[tuple[str, str], Client] = {}
        self.clock_offsets: dict[str, float] = {}
        """For each server that answered last time, how many seconds its clock is ahead of this machine's."""

    async def ask(self, urls: Iterable[str], authority: str) -> dict[str, Roster | None]:
        """The roster of each server that answered; None for one that has no valid roster."""
        wanted = {(url, authority) for url in urls}
        for key in self._clients.keys() - wanted:
            await self._clients.pop(key).close()
        answers: dict[str, Roster | None] = {}
        self.clock_offsets = {}

        async def one(url: str) -> None:
            with contextlib.suppress(JoinError, ConfigError, TimeoutError):
                async with asyncio.timeout(ANSWER_S):
                    data, their_time = await self._read(url, authority)
                answers[url] = verified(data, authority)
                self.clock_offsets[url] = (their_time - self._env.clock.wall()).total_seconds()

        await asyncio.gather(*(one(url) for url, _ in wanted))
        return answers

    async def _read(self, url: str, authority: str) -> tuple[dict[str, str], datetime]:
        """Read cluster-info. Raises JoinError, and ConfigError if the machine needs credentials and has none."""
        key = url, authority
        anonymous = ClientConfig((url,), authority.encode())
        try:
            return await self._read_with(key, anonymous)
        except NotAdmitted:
            own = load(self._kubeconfig, self._env)
            certified = replace(anonymous, client_cert=own.client_cert, client_key=own.client_key)
            return await self._read_with(key, certified)

    async def _read_with(self, key: tuple[str, str], config: ClientConfig) -> tuple[dict[str, str], datetime]:
        """Read with the client that worked last time, or else with a new one of `config`.

        A client that fails is dropped, since its certificate may have been renewed or the server's rules changed.
        """
        client = self._clients.pop(key, None) or Client(config, self._env, user_agent='kctl')
        try:
            found = await read_cluster_info(client)
        except BaseException:
            await client.close()
            raise
        self._clients[key] = client
        return found

    async def aclose(self) -> None:
        await self.ask((), '')


async def survey(layout: Layout, urls: Iterable[str], authority: str, env: Env) -> dict[str, Roster | None]:
    async with contextlib.aclosing(Survey(layout, env)) as asking:
        return await asking.ask(urls, authority)


async def usable_authority(known: Roster, env: Env) -> str:
    """The authority by which to verify the servers: the known one, unless that is not valid yet.

    A stored roster can have such a one, from a clock that was years ahead. Its repaired form is then taken from a newer
    roster. No server can be verified for that request, but the roster's signature can.
    """
    begins, _ = validity_period(known.authority.encode())
    if begins > env.clock.wall():
        for url in known.urls():
            with contextlib.suppress(JoinError, TimeoutError):  # the next server may answer
                async with asyncio.timeout(ANSWER_S):
                    data, _ = await cluster_info((url,), env)
                return newest(known, verified(data, known.authority)).authority
    return known.authority
