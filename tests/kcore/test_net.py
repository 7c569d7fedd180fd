"""Connections to a machine that falls silent."""

from __future__ import annotations

import socket

import aiohttp
import pytest

from kcore import http, net
from kcore.env import Env
from scripts.lab import Lab


@pytest.mark.e2e
@pytest.mark.needs('lab')
async def test_a_request_without_a_deadline_fails_after_the_cable_is_pulled(tmp_path, monkeypatch):
    monkeypatch.setattr(net, 'PROBES', dict.fromkeys(net.PROBES, 1))
    monkeypatch.setattr(net, 'SILENCE_S', 1)
    with Lab(tmp_path) as lab:
        machine, trace = lab.machine(), aiohttp.TraceConfig()

        async def pull(*_):
            # Once an ARP request has failed, the kernel reports that instead of the timeout.
            lab.outside.ip(f'neigh change {machine.address} dev br0 nud permanent')
            machine.pull_cable()

        trace.on_connection_create_end.append(pull)
        with machine.network(), socket.create_server((machine.address, 80)), lab.outside.network():
            async with http.session(Env.real(), trace_configs=[trace]) as session:
                with pytest.raises((aiohttp.ClientError, OSError), match='timed out'):
                    await session.post(f'http://{machine.address}/')
