"""One agent's links to the agents of the other members of a federation.

They have their own port, so a foreign authority is never trusted for the links within the cluster. The port opens when
the hub has sent the roster of another member.
"""

import ssl
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from kclient.api import Client
from kclient.informer import Informer
from kcore.contracts.clusterset import ROSTER_ANNOTATION, AgentRoster, with_prefix
from kcore.ip import ip_range
from kcore.meta.objects import Obj, annotations_of, name_of, namespace_of
from kcore.network.tls import Identity
from knode.network.mesh.carrier import Carrier
from knode.network.mesh.exports import Exports, authorities
from knode.network.mesh.inbound import Listener
from knode.network.mesh.links import Links
from knode.network.mesh.outbound import Dialler
from knode.network.mesh.peers import MappedTable, Peer
from knode.network.proxy.model import Address
from knode.network.proxy.ports import Ports, explain_listen_error
from knode.network.proxy.work import Work
from knode.node.config import NodeConfig

PORT_OFFSET = 3
"""The port for these links is the kubelet's port plus this."""


class ClusterSet(Links):
    """Carries connections to the pods of a federation's other members, and accepts theirs."""

    def __init__(
        self,
        config: NodeConfig,
        client: Client,
        address: Address,
        *,
        slices: Informer,
        is_pod: Callable[[str], bool],
        warn: Callable[[str, str], None],
    ) -> None:
        assert config.tls_cert is not None
        assert config.tls_key is not None
        super().__init__(warn)
        self._client = client
        self._address = address
        self._slices = slices
        self._is_pod = is_pod
        self._exports = Exports(config.name, slices)
        self._identity = Identity(client.env, (config.tls_cert, config.tls_key), (), trusted=self._authorities)
        self._rosters: dict[str, AgentRoster] = {}
        slices.on_change(self._on_slice)

    def _on_slice(self, old: Obj | None, new: Obj | None) -> None:
        piece = new or old or {}
        if namespace_of(piece) != 'kube-system':
            return
        name = name_of(piece)
        text = annotations_of(new or {}).get(ROSTER_ANNOTATION)
        if self._rosters.pop(name, None) or text:
            self._changed.set()
        if text:
            try:
                roster = AgentRoster.decode(text)
                authorities(roster)
                self._rosters[name] = roster
            except ValueError as e:
                self.warn('InvalidRoster', f'EndpointSlice kube-system/{name} is ignored: {e}')

    async def run(self, ports: Ports, work: Work) -> None:
        """Serve until cancelled. Raises OSError when the port is taken."""

        def dialler(peer: Peer) -> Dialler:
            return Dialler(peer, self._client.env, ports, tls=partial(self._client_tls, peer), warn=self.warn)

        exports = self._exports
        listening = False
        work.imported = carrier = Carrier(self._address[0], MappedTable(()), work, dialler)
        listener = Listener(
            work,
            exports.offers,
            is_node=exports.is_node,
            is_pod=self._is_pod,
            identify=exports.identify,
            admit=exports.admit,
        )
        async with self._using(carrier, listener):
            await self._slices.synced()
            while True:
                self._changed.clear()
                exports.follow([*self._rosters.values()])
                listener.review()
                await carrier.follow(MappedTable(self._peers()))
                if exports.others and not listening:
                    await self._listen(listener)
                    listening = True
                if not self.dialled.is_set():
                    await carrier.tried()
                    self.dialled.set()
                await self._changed.wait()

    async def _listen(self, listener: Listener) -> None:
        try:
            await listener.start(listener.work.listeners.tcp(self._address), self._identity.server())
        except OSError as e:
            self.warn('ExportsNotServed', 'cannot listen at {}:{}: {}'.format(*self._address, explain_listen_error(e)))
            self.dialled.set()
            raise

    def _peers(self) -> Iterable[Peer]:
        for member, roster in self._exports.others.items():
            for agent in roster.agents:
                pods = ip_range(with_prefix(agent.pods, roster.mapped))
                yield Peer(f'{member}/{agent.node}', pods, agent.address, agent.port, authority=roster.authority)

    def _authorities(self) -> str:
        return '\n'.join(roster.authority for roster in self._exports.others.values())

    def _client_tls(self, peer: Peer) -> ssl.SSLContext | None:
        servers = (f'https://{peer.address}',)
        return replace(
            self._client.config, servers=servers, ca_data=peer.authority.encode(), insecure=False
        ).ssl_context()
