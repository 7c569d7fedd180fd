"""Carries the proxy's connections and flows to pods of other machines. Without a link they are refused."""

import asyncio
from collections.abc import Callable, Iterator

from kcore.tasks import start_detached, stop
from knode.network.mesh.frames import Kind, Open
from knode.network.mesh.link import Link
from knode.network.mesh.outbound import Dialler
from knode.network.mesh.peers import Owners, Peer
from knode.network.mesh.streams import Channel, Stream
from knode.network.netns.networks import NO_CLIENT
from knode.network.proxy.model import Address
from knode.network.proxy.work import Work


class Carrier:
    """Carries connections over the links to other agents. It implements `knode.network.proxy.remote.Remote`."""

    def __init__(self, address: str, table: Owners, work: Work, dialler: Callable[[Peer], Dialler]) -> None:
        """address: the node's address.

        Pods of other machines see it as the source of this machine's loopback clients.
        """
        self._address = address
        self._table = table
        self._work = work
        self._dialler = dialler
        self._diallers: dict[str, Dialler] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}

    async def follow(self, table: Owners) -> None:
        """Keep links to these nodes."""
        self._table = table
        for name, dialler in [*self._diallers.items()]:
            if not dialler.peer.has_link_of(table.remote.get(name)):
                del self._diallers[name]
                await stop(self._tasks.pop(name))
        for name, peer in table.remote.items():
            if peer.port and name not in self._diallers:
                dialler = self._diallers[name] = self._dialler(peer)
                self._tasks[name] = start_detached(f'link to {name}', dialler.run())

    async def tried(self) -> None:
        """Return when each node has been dialled once."""
        for dialler in [*self._diallers.values()]:
            await dialler.tried.wait()

    def links(self) -> Iterator[Link]:
        return (link for dialler in self._diallers.values() for link in dialler.links)

    async def close(self) -> None:
        await stop(*self._tasks.values())

    def has(self, address: str) -> bool:
        return self._table.owner(address) is not None

    def connect(
        self, client: str, server: Address, patience_s: float, then: Callable[[Stream | None], None], node: str = ''
    ) -> None:
        opened = self._open(client, server, udp=False, node=node)
        if opened is None:
            then(None)
            return
        stream = Stream(*opened)

        def answered(accepted: bool) -> None:
            timer.cancel()
            if not accepted:
                stream.close()
            then(stream if accepted else None)

        timer = self._work.loop.call_later(patience_s, answered, False)
        stream.on_answer = answered

    def channel(
        self,
        client: str,
        server: Address,
        received: Callable[[memoryview], None],
        refused: Callable[[], None],
        node: str = '',
    ) -> Channel | None:
        opened = self._open(client, server, udp=True, node=node)
        return None if opened is None else Channel(*opened, received, refused)

    def _open(self, client: str, server: Address, *, udp: bool, node: str = '') -> tuple[Link, int] | None:
        dialler = self._diallers.get(node or self._table.owner(server[0]) or '')
        if dialler is None or not dialler.links or not dialler.links[-1].connected:
            return None
        link = dialler.links[-1]
        number = link.free_number()
        link.send(
            Kind.OPEN, number, Open(udp, server, self._address if client.startswith(NO_CLIENT) else client).encode()
        )
        return link, number
