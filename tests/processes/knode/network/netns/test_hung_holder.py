"""A holder that hangs is replaced, and the pods keep their networks."""

import asyncio
import os
import socket
import subprocess
import sys
from contextlib import closing
from unittest.mock import Mock

import pytest

from kcore.env import Env
from knode.network.netns import client, wire
from knode.network.netns.finding import find_holder
from knode.network.netns.networks import PodNetworks
from tests.lab.waiting import until
from tests.support import releases
from tests.support.hangs import has_ended, hurry
from tests.support.knode.network.netns.fixtures import IDS, holders

pytestmark = pytest.mark.needs('userns')
LIMIT = 'knode.network.netns.client.ANSWER_S'
A = '127.64.0.2'
B = '127.64.0.3'


def agent(name):
    return closing(PodNetworks(Env.real(), name, IDS))


async def test_a_request_replaces_a_stopped_holder_and_pods_keep_their_connections(pod, name, freeze, monkeypatch):
    hurry(monkeypatch, LIMIT)
    with agent(name) as networks:
        await networks.prepare()
        a = await pod(networks, A)
        b = await pod(networks, B)
        await b.do('listen', 'web', '0.0.0.0', 80)
        await asyncio.gather(b.do('accept', 'web', 'hello'), a.do('connect', 'kept', B, 80))
        old = freeze(*holders(name))
        new = await pod(networks, '127.64.0.4')
        await until(lambda: has_ended(old))
        await a.do('say', 'kept', 'still there?')
        assert await b.do('hear', 'hello') == 'still there?'
        _, heard = await asyncio.gather(b.do('accept', 'web', 'welcome'), new.do('connect', 'it', B, 80))
        assert heard == 'welcome'


async def test_idle_agents_replace_a_stopped_holder_by_one_with_the_same_namespaces(name, freeze, monkeypatch):
    hurry(monkeypatch, LIMIT, pings=True)
    with agent(name) as one, agent(name) as other:
        await one.prepare()
        await other.prepare()
        router = one._spaces().router_id
        for _ in range(2):
            connections = [each._holder._connection for each in (one, other)]
            old = freeze(find_holder(name, os.getuid()).pid)
            await until(lambda old=old, gone=connections: has_ended(old) and not any(c.alive for c in gone))
            await until(lambda: all(each._holder._connection.alive for each in (one, other)))
        assert len(holders(name)) == 1
        assert one._spaces().router_id == other._spaces().router_id == router


@pytest.mark.parametrize('release', ['', pytest.param(releases.LAST, marks=pytest.mark.needs('history'))])
async def test_a_new_agent_replaces_the_stopped_holder_of_an_earlier_one(
    pod, name, freeze, *, monkeypatch, tmp_path, release
):
    hurry(monkeypatch, LIMIT)
    with agent(name) as before, monkeypatch.context() as patch:
        if release:
            releases.check_out(release, tmp_path, 'kcore', 'knode')
            patch.setattr(client, 'PROGRAM', tmp_path / 'knode/network/netns/__main__.py')
        await before.prepare()
        assert await before._holder._connection.ask(client.PING) == ({'ok': {}}, [])
        await pod(before, A)
        router = before._spaces().router_id
        old = freeze(*holders(name))
    with agent(name) as after:
        await after.prepare()
        assert after._spaces().router_id == router
        await until(lambda: has_ended(old))


async def test_a_holder_that_stops_before_it_has_forked_is_replaced(name, freeze, monkeypatch):
    hurry(monkeypatch, LIMIT)
    env = Env.real()
    spawn = env.processes.spawn
    stopped = []

    async def stop_the_first(argv, **options):
        if stopped:
            return await spawn(argv, **options)
        stopped.append(await spawn(['sh', '-c', 'kill -STOP $$'], **options))
        return stopped[0]

    monkeypatch.setattr(env.processes, 'spawn', stop_the_first)
    with closing(PodNetworks(env, name, IDS)) as networks:
        await networks.prepare()
        assert await stopped[0].wait() == -9


async def test_a_process_that_only_looks_like_the_holder_or_only_has_its_address_is_not_found(name):
    words = [sys.executable, '-c', 'input()', str(client.PROGRAM), f'network={name}']
    with subprocess.Popen(words, stdin=subprocess.PIPE) as alike, socket.socket(socket.AF_UNIX) as address:
        address.bind(wire.address(name, os.getuid()))
        assert find_holder(name, os.getuid()) is None
        alike.kill()


def test_a_system_without_the_table_of_sockets_has_no_holder(monkeypatch):
    monkeypatch.setattr('knode.node.linux.host.read_file', Mock(side_effect=FileNotFoundError))
    assert find_holder('any', os.getuid()) is None


async def test_a_connection_that_fails_says_why():
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    theirs.close()
    with pytest.raises(client.HolderGone, match=r'cannot be asked: .*Broken pipe'):
        await client.Connection(ours, lambda: None, lambda: None).ask(client.PING)
