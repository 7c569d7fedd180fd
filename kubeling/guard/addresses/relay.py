"""Carries a TCP connection of this machine to a private address, through a node agent, as the API server does."""

import asyncio
import os
import socket
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import cache, lru_cache
from pathlib import Path

from kapi.server.podnetwork import PodNetwork
from kcore import tasks
from kcore.env import Env
from kcore.ip import split_address
from kcore.network import switching
from kcore.network.endings import connect_socket
from kcore.network.tls import BadCertificate, Identity
from kubeling.guard.addresses import threads
from kubeling.guard.addresses.door import REFUSED
from kubeling.guard.addresses.targets import Target

DIAL_S = 2.0
"""How long a caller waits to learn whether the pod accepts. A later refusal resets its connection."""
ACCEPT_S = 30.0
"""How long a port waits for the one connection that it was opened for."""


def open_port(target: Target, host: str, port: int) -> int:
    """A port of localhost whose first connection leads to this address; REFUSED if nothing accepts it there."""
    listener = socket.create_server(('127.0.0.1', 0))
    own_port: int = listener.getsockname()[1]
    dialled: Future[bool] = Future()
    _loop().call_soon_threadsafe(tasks.start_detached, 'relay', _carry(listener, target, host, port, dialled))
    with suppress(TimeoutError):
        if not dialled.result(DIAL_S):
            return REFUSED
    return own_port


@cache
def _loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.SelectorEventLoop()
    threads.start(loop.run_forever)
    return loop


os.register_at_fork(after_in_child=_loop.cache_clear)


async def _carry(listener: socket.socket, target: Target, host: str, port: int, dialled: Future[bool]) -> None:
    with listener:
        try:
            pod = await _dial(target, host, port)
        except OSError, BadCertificate:  # a deleted cluster has no certificate
            dialled.set_result(False)
            return
        dialled.set_result(True)
        with closing(pod), suppress(OSError):  # the caller may end before it connects
            listener.setblocking(False)
            async with asyncio.timeout(ACCEPT_S):
                accepted, _ = await asyncio.get_running_loop().sock_accept(listener)
            listener.close()
            client = switching.DuplexStream(half_open=True)
            await connect_socket(accepted, client)
            with closing(client):
                await switching.join(client, pod, passes_resets=True)


async def _dial(target: Target, host: str, port: int) -> switching.DuplexStream:
    """Connect from the first node whose agent runs. Raises OSError."""
    tls = _identity(target.credentials).client()
    for agent in target.agents:
        with suppress(ConnectionRefusedError):  # by the agent itself, which reports a pod's refusal as a text
            network = PodNetwork(Env.real().net, switching.Address(*split_address(agent), tls), host, 'http')
            return await network.dial(port)
    raise ConnectionRefusedError


@lru_cache(8)
def _identity(credentials: tuple[str, ...]) -> Identity:
    certificate, key, authority = map(Path, credentials)
    return Identity(Env.real(), (certificate, key), (authority,))
