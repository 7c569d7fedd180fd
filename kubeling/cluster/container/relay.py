"""Carries the published ports from the container's interface to its loopback, where the cluster listens."""

import asyncio
import contextlib
import socket
import sys
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

import psutil

from kcore.env import Env
from kcore.env.openfiles import raise_open_files
from kcore.env.readiness import ReadinessWatcher, watch_readable
from kcore.ip import IPV4, IPRange, ip_address, ip_range
from kcore.network.relay import TransparentEnd, relay_until_closed
from kcore.tasks import start_detached
from kubeling.cluster.container.ports import RELAY_PORT_BASE, Port

CHUNK_BYTES = 1 << 16
FLOWS_MAX = 256
"""How many UDP clients of a port get answers at a time. A further one displaces the longest silent."""
_ALL_ADDRESSES = '0.0.0.0'  # noqa: S104 — the engine publishes it on loopback only
Address = tuple[str, int]
_carrying: set[asyncio.Task[None]] = set()
"""The tasks of the open connections, which the loop would not keep alive."""


@dataclass(frozen=True, slots=True)
class Neighbours:
    """The addresses of the engine's other containers. They are refused, because the registry has no login."""

    networks: Sequence[IPRange]
    but: Collection[str]
    """The gateways and the container's own addresses, from which engines forward a published port."""

    @staticmethod
    def find(env: Env) -> Neighbours:
        own = [one for each in psutil.net_if_addrs().values() for one in each if one.family == IPV4.domain]
        routes = env.disk.read(Path('/proc/net/route')).splitlines()[1:]
        gateways = {IPV4.unpack(int(route.split()[2], 16).to_bytes(4, sys.byteorder)) for route in routes}
        networks = [ip_range(f'{one.address}/{one.netmask}', strict=False) for one in own]
        return Neighbours(networks, gateways | {one.address for one in own})

    def __contains__(self, host: str) -> bool:
        return host not in self.but and any(ip_address(host) in network for network in self.networks)


async def listen(ports: Sequence[Port], neighbours: Neighbours) -> None:
    """Serve the ports for as long as the event loop runs."""
    raise_open_files()
    loop = asyncio.get_running_loop()
    for number, port in enumerate(ports, RELAY_PORT_BASE):
        target = (port.host, port.number)
        if port.protocol == 'udp':
            await loop.create_datagram_endpoint(partial(_Datagrams, target, neighbours), (_ALL_ADDRESSES, number))
        else:
            await loop.create_server(partial(_Client, target, neighbours), _ALL_ADDRESSES, number)


class _Client(TransparentEnd):
    """Carries one TCP connection. It is reset if the target refuses it."""

    def __init__(self, target: Address, neighbours: Neighbours) -> None:
        super().__init__()
        self._target = target
        self._neighbours = neighbours

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        source = transport.get_extra_info('peername')
        if source is None or source[0] in self._neighbours:
            transport.close()
        else:
            task = start_detached('published port', self._carry())
            _carrying.add(task)
            task.add_done_callback(_carrying.discard)

    async def _carry(self) -> None:
        try:
            _, server = await asyncio.get_running_loop().create_connection(TransparentEnd, *self._target)
        except OSError:
            self.reset()
        else:
            await relay_until_closed(self, server)


class _Datagrams(asyncio.DatagramProtocol):
    """Carries one UDP port. Each client has its own socket to the target. An error drops the datagram."""

    def __init__(self, target: Address, neighbours: Neighbours) -> None:
        self._target = target
        self._neighbours = neighbours
        self._flows: dict[Address, tuple[socket.socket, ReadinessWatcher]] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast('asyncio.DatagramTransport', transport)

    def datagram_received(self, data: bytes, addr: Address) -> None:
        if addr[0] not in self._neighbours:
            with contextlib.suppress(OSError):
                self._flows[addr] = self._flows.pop(addr) if addr in self._flows else self._open(addr)
                flow, _ = self._flows[addr]
                flow.send(data)

    def _open(self, client: Address) -> tuple[socket.socket, ReadinessWatcher]:
        if len(self._flows) >= FLOWS_MAX:
            oldest, its_answers = self._flows.pop(next(iter(self._flows)))
            its_answers.close()
            oldest.close()
        flow = socket.socket(type=socket.SOCK_DGRAM)
        flow.setblocking(False)
        flow.connect(self._target)
        return flow, watch_readable(flow, partial(self._answer, flow, client))

    def _answer(self, flow: socket.socket, client: Address) -> None:
        with contextlib.suppress(OSError):
            self._transport.sendto(flow.recv(CHUNK_BYTES), client)
