"""The real network: a machine that falls silent, and a server that closes."""

import asyncio
import contextlib
import socket

import aiohttp
import pytest

from kcore.env import Env, net
from kcore.network import http
from tests.lab.machines import Lab

pytestmark = pytest.mark.both_loops


@pytest.mark.needs('lab')
async def test_a_request_without_a_deadline_fails_after_the_cable_is_pulled(tmp_path, monkeypatch):
    monkeypatch.setattr(net, 'PROBES', dict.fromkeys(net.PROBES, 1))
    monkeypatch.setattr(net, 'SILENCE_S', 1)
    with Lab(tmp_path) as lab:
        machine = lab.machine()
        trace = aiohttp.TraceConfig()

        async def pull(*_):
            # Once an ARP request has failed, the kernel reports that instead of the timeout.
            lab.outside.ip(f'neigh change {machine.address} dev br0 nud permanent')
            machine.pull_cable()

        trace.on_connection_create_end.append(pull)
        with machine.network(), socket.create_server((machine.address, 80)), lab.outside.network():
            async with http.session(Env.real(), trace_configs=[trace]) as session:
                with pytest.raises((aiohttp.ClientError, OSError), match='timed out'):
                    await session.post(f'http://{machine.address}/')


@pytest.mark.parametrize('turns', range(5))
async def test_a_server_that_closes_leaves_no_connection_without_an_owner(turns):
    class Refusing(asyncio.Protocol):
        def connection_made(self, transport):
            transport.abort()

    server = await net.RealNetwork().listen(Refusing, '127.0.0.1', 0)
    with socket.create_connection(server.address) as client:
        for _ in range(turns):
            await asyncio.sleep(0)
        server.close()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(server.address)
        client.setblocking(False)
        with contextlib.suppress(ConnectionResetError):
            assert await asyncio.get_running_loop().sock_recv(client, 1) == b''
