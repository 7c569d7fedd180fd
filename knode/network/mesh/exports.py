"""Decides which other members of a federation may connect, and which endpoints are exported to them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kclient.informer import Informer
from kcore.contracts import revocation
from kcore.contracts.clusterset import AgentRoster, prefix_of, with_prefix
from kcore.meta.objects import Obj
from knode.network.mesh import offers
from knode.network.mesh.frames import Open
from knode.network.mesh.inbound import node_of
from knode.network.proxy.imported import EXPORT_INDEX, export_of
from knode.network.proxy.model import Frontend
from knode.network.proxy.proxier import SERVICE_INDEX, service_of

if TYPE_CHECKING:
    from cryptography.x509 import Certificate


def authorities(roster: AgentRoster) -> Sequence[Certificate]:
    """The certificate authorities in a member's roster. Raises ValueError."""
    from cryptography import x509  # noqa: PLC0415 — only in a federation

    return x509.load_pem_x509_certificates(roster.authority.encode('ascii'))


class Exports:
    """Decides for a `Listener` which nodes of other members may connect, and where. They are named MEMBER/NODE."""

    def __init__(self, node: str, slices: Informer) -> None:
        self._node = node
        self._slices = slices.store
        self.offers = offers.Offers()
        self.others: dict[str, AgentRoster] = {}
        self._own: AgentRoster | None = None
        self._exported: dict[str, set[Frontend]] = {}
        """This node's exported endpoints, by Service."""
        slices.store.add_indexer(EXPORT_INDEX, export_of)
        slices.on_change(self._on_slice)

    def follow(self, rosters: Sequence[AgentRoster]) -> None:
        self._own = next((roster for roster in rosters if roster.own), None)
        self.others = {roster.member: roster for roster in rosters if not roster.own}
        for key in [*self._exported]:
            self._update(key)

    def _on_slice(self, old: Obj | None, new: Obj | None) -> None:
        for piece in filter(None, (old, new)):
            for key in (*export_of(piece), *service_of(piece)):
                self._update(key)

    def _update(self, key: str) -> None:
        """Update a Service's exports.

        The Service must list each endpoint too, since the hub's list can be outdated and its addresses reused.
        """
        listed = self._endpoints(EXPORT_INDEX, key)
        if listed or self._exported.pop(key, set()):
            found = listed & self._endpoints(SERVICE_INDEX, key)
            if listed:
                self._exported[key] = found
            own = self._own
            self.offers.set(
                key, [Frontend(f.protocol, with_prefix(f.ip, own.mapped), f.port) for f in found] if own else ()
            )

    def _endpoints(self, index: str, key: str) -> set[Frontend]:
        return {found for piece in self._slices.by_index(index, key) for found in offers.of_slice(self._node, piece)}

    def identify(self, transport: asyncio.BaseTransport) -> str:
        """Name the node that has connected.

        TLS accepts the authorities of all members, so the issuer tells the member.
        """
        from cryptography import exceptions, x509  # noqa: PLC0415 — only in a federation

        leaf = x509.load_der_x509_certificate(transport.get_extra_info('ssl_object').getpeercert(binary_form=True))
        for member, roster in self.others.items():
            name = f'{member}/{node_of(transport)}'
            if self.is_node(name) and not revocation.revokes(roster.revoked, transport.get_extra_info('peercert')):
                for authority in authorities(roster):
                    with contextlib.suppress(ValueError, TypeError, exceptions.InvalidSignature):
                        leaf.verify_directly_issued_by(authority)
                        return name
        return ''

    def is_node(self, name: str) -> bool:
        member, _, node = name.partition('/')
        return member in self.others and any(agent.node == node for agent in self.others[member].agents)

    def admit(self, name: str, request: Open) -> Open | None:
        """Check another member's request to open a stream.

        The client gets an address of its member's mapped range, whatever the request says.
        """
        own = self._own
        other = self.others.get(name.partition('/')[0])
        (address, port) = request.server
        if own is None or other is None or prefix_of(address) != own.mapped:
            return None
        endpoint = Frontend('UDP' if request.udp else 'TCP', with_prefix(address, own.pods), port)
        if not any(endpoint in found for found in self._exported.values()):
            return None
        client = (
            with_prefix(request.client, other.mapped) if request.client.startswith(other.pods) else f'{other.mapped}0.1'
        )
        return Open(request.udp, (endpoint.ip, port), client)
