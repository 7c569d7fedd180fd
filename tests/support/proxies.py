"""A forward proxy on loopback, and the variables that name one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing

import pytest

from kcore.network.relay import RelayEnd

FAR = 'far.test'
"""A name that only the proxy can resolve."""


def set_proxies(monkeypatch: pytest.MonkeyPatch, names: dict[str, list[str]] | None = None, **variables: str) -> None:
    """Replace the environment's proxy variables. The choice of a proxy resolves only `names`, and asks no server."""
    for name in ('http_proxy', 'https_proxy', 'no_proxy'):
        monkeypatch.delenv(name.upper(), raising=False)
        monkeypatch.setenv(name, variables.get(name, ''))

    async def addresses_of(host: str) -> list[str]:
        return (names or {}).get(host, [])

    monkeypatch.setattr('kcore.network.proxy_choice.addresses_of', addresses_of)


class Proxy:
    """A proxy for CONNECT and SOCKS 5. It leads every tunnel to the same port of 127.0.0.1."""

    def __init__(self) -> None:
        self.address = ''
        self.tunnels: list[str] = []
        """The `HOST:PORT` of each tunnel that was asked for."""
        self.refusal = b''
        """What the proxy sends in place of a tunnel."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.readexactly(1) == b'\5':
            await reader.readexactly((await reader.readexactly(1))[0])
            writer.write(b'\5\0')
            host = await reader.readexactly((await reader.readexactly(5))[4])
            target = f'{host.decode()}:{int.from_bytes(await reader.readexactly(2))}'
            consent = b'\5\0\0\1' + bytes(6)
        else:
            target = (await reader.readuntil(b'\r\n\r\n')).split()[1].decode()
            consent = b'HTTP/1.1 200 OK\r\n\r\n'
        self.tunnels.append(target)
        with closing(writer):
            if self.refusal:
                writer.write(self.refusal)
                return
            port = int(target.rpartition(':')[2])
            transport, far = await asyncio.get_running_loop().create_connection(RelayEnd, '127.0.0.1', port)
            near = RelayEnd()
            near.connection_made(writer.transport)
            writer.write(consent)
            far.attach(near)
            with closing(transport):
                while data := await reader.read(1 << 16):
                    transport.write(data)


@asynccontextmanager
async def running_proxy() -> AsyncIterator[Proxy]:
    proxy = Proxy()
    async with await asyncio.start_server(proxy.serve, '127.0.0.1', 0) as server:
        proxy.address = f'127.0.0.1:{server.sockets[0].getsockname()[1]}'
        yield proxy
