"""Kernel routes between the pods of two machines. No agent relays here."""

import asyncio
from contextlib import closing

import pytest

from kcore.env import Env
from kcore.ip import family_of, ip_range
from knode.network.mesh.peers import Peer, Table
from knode.network.mesh.routes import Routes
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import PrivateNetworkSettings
from tests.lab.machines import Lab
from tests.support.knode.network.netns.fixtures import IDS, name, pod

__all__ = ['name', 'pod']
pytestmark = pytest.mark.needs('lab')


def networks_of(name, whole):
    private = None if whole.is_loopback else PrivateNetworkSettings('n', str, [whole], [])
    return closing(PodNetworks(Env.real(), name, IDS, private))


@pytest.mark.parametrize(('mode', 'link'), [('routes', 0), ('vxlan', 1)])
@pytest.mark.parametrize('whole', [ip_range('127.64.0.0/23'), ip_range('fd11::/63')], ids=str)
@pytest.mark.repetition('whole')
async def test_pods_of_two_machines_talk_while_there_is_a_route(name, pod, tmp_path, *, mode, link, whole):
    ranges = [*whole.subnets()]
    with Lab(tmp_path) as lab, networks_of(name, whole) as networks, networks_of(f'{name}-b', whole) as other:
        await networks.prepare()
        machines = lab.machine(), lab.machine(link=link)
        peers = [Peer(m.name, pods, m.address, 1, mode) for m, pods in zip(machines, ranges, strict=True)]

        async def follow(known):
            for machine, router, own in zip(machines, (networks, other), ranges, strict=True):
                with machine.network():
                    routes = Routes(machine.address, router, lambda reason, text: pytest.fail(text))
                    assert await routes.follow(mode, Table([own], known, {machine.address})) == mode

        await follow(peers)
        a = await pod(networks, str(ranges[0][2]))
        b = await pod(other, str(ranges[1][2]))
        await b.do('listen', 'web', family_of(whole).wildcard, 80)
        client, heard = await asyncio.gather(b.do('accept', 'web', 'b'), a.do('connect', 'c', b.address, 80))
        assert (client[0], heard) == (a.address, 'b')
        await follow(peers)  # as new agents do
        await b.do('say', 'b', 'x' * 9000)  # more than the path's MTU
        assert await a.do('hear', 'c') == 'x' * 100
        await follow([])
        with pytest.raises(ConnectionRefusedError):
            await a.do('connect', 'd', b.address, 80)
