"""Kernel routes between the pods of two machines. No agent relays here."""

from __future__ import annotations

import asyncio
from contextlib import closing
from ipaddress import IPv4Network

import pytest

from kcore.env import Env
from knode.network.mesh.peers import Peer, Table
from knode.network.mesh.routes import Routes
from knode.network.netns.networks import PodNetworks
from scripts.lab.machines import Lab
from tests.support.knode.network.netns.fixtures import IDS, name, networks, pod

__all__ = ['name', 'networks', 'pod']
pytestmark = pytest.mark.needs('lab')
RANGES = IPv4Network('127.64.0.0/24'), IPv4Network('127.64.1.0/24')


@pytest.mark.parametrize(('mode', 'link'), [('routes', 0), ('vxlan', 1)])
async def test_pods_of_two_machines_talk_while_there_is_a_route(name, networks, pod, tmp_path, *, mode, link):
    with Lab(tmp_path) as lab, closing(PodNetworks(Env.real(), f'{name}-b', IDS)) as other:
        machines = lab.machine(), lab.machine(link=link)
        peers = [Peer(m.name, pods, m.address, 1, mode) for m, pods in zip(machines, RANGES, strict=True)]

        async def follow(known):
            for machine, router, own in zip(machines, (networks, other), RANGES, strict=True):
                with machine.network():
                    routes = Routes(machine.address, router, lambda reason, text: pytest.fail(text))
                    assert await routes.follow(mode, Table(own, known, {machine.address})) == mode

        await follow(peers)
        a = await pod(networks, '127.64.0.2')
        b = await pod(other, '127.64.1.2')
        await b.do('listen', 'web', '0.0.0.0', 80)
        client, heard = await asyncio.gather(b.do('accept', 'web', 'b'), a.do('connect', 'c', b.address, 80))
        assert (client[0], heard) == (a.address, 'b')
        await follow(peers)  # as new agents do
        await b.do('say', 'b', 'x' * 9000)  # more than the path's MTU
        assert await a.do('hear', 'c') == 'x' * 100
        await follow([])
        with pytest.raises(ConnectionRefusedError):
            await a.do('connect', 'd', b.address, 80)
