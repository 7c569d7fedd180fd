"""A client's requests and watches on a link with faults, over real connections with TLS."""

import asyncio
import contextlib
from dataclasses import replace

import pytest
from yarl import URL

from kclient.api import Client
from kclient.errors import Timeout, Unavailable
from kclient.kubeconfig import ClientConfig
from kcore.env import Env
from kcore.env.faulty import SOUND, FaultyLink, FaultyNetwork, Wire, WireQuality
from kcore.meta.gvk import CONFIGMAPS
from kcore.network import endings, http
from tests.lab.waiting import until

CUT = WireQuality(is_cut=True)
SILENCE_S = 0.2


def config_map(name, value=''):
    return {'metadata': {'name': name, 'namespace': 'default'}, 'data': {'value': value}}


@pytest.fixture
def link():
    return FaultyLink(Wire(), Wire())


@pytest.fixture
def net(world, link):
    url = URL(world.base)
    return FaultyNetwork({(url.host, url.port): link})


@pytest.fixture
async def clients(world, authority, net):
    """A client on the link, and one beside it."""
    certificate, key = authority.issue('user-admin-system-masters', 'admin', 'system:masters')
    trusted = (authority.directory / 'ca.crt').read_bytes()
    config = ClientConfig((world.base,), trusted, certificate.read_bytes(), key.read_bytes())
    async with (
        Client(config, replace(Env.real(), net=net), user_agent='test') as linked,
        Client(config, Env.real(), user_agent='test') as direct,
    ):
        yield linked, direct


async def test_an_open_watch_is_silent_during_a_cut_and_misses_nothing(aiohttp_way, world, link, clients):
    linked, direct = clients
    start = str(world.server.cache.revision)
    async with contextlib.aclosing(linked.watch(CONFIGMAPS, 'default', resource_version=start)) as watch:
        await direct.create(CONFIGMAPS, config_map('before'))
        await anext(watch)
        link.incoming.set(CUT)
        await direct.create(CONFIGMAPS, config_map('during'))
        event = asyncio.ensure_future(anext(watch))
        await until(lambda: link.incoming._flows or event.done())
        assert not event.done()
        link.incoming.set(SOUND)
        assert 'during' in str(await event)


async def test_a_write_on_an_open_connection_arrives_only_after_the_cut(aiohttp_way, link, clients):
    linked, direct = clients
    await linked.create(CONFIGMAPS, config_map('before'))
    link.outgoing.set(CUT)
    writing = asyncio.ensure_future(linked.create(CONFIGMAPS, config_map('during', 'x' * 100_000)))
    await until(lambda: link.outgoing._flows or writing.done())
    assert 'during' not in [item['metadata']['name'] for item in await direct.list(CONFIGMAPS, 'default')]
    link.outgoing.set(SOUND)
    assert (await writing)['data'] == {'value': 'x' * 100_000}


async def test_a_new_connection_across_a_cut_times_out(link, clients, monkeypatch):
    linked, _ = clients
    monkeypatch.setattr(http, 'CONNECT_TIMEOUT_S', SILENCE_S)
    monkeypatch.setattr('kclient.transport.RETRIES_MAX', 0)
    link.outgoing.set(CUT)
    with pytest.raises((Unavailable, Timeout), match='timeout'):
        await linked.list(CONFIGMAPS, 'default')


async def test_a_relay_waits_for_the_end_of_a_cut_and_then_gets_a_transport_of_the_loop(world, link, net):
    url = URL(world.base)
    link.outgoing.set(CUT)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(endings.connect(net, asyncio.Protocol(), url.host, url.port, None), SILENCE_S)
    link.outgoing.set(SOUND)
    with contextlib.closing(await endings.connect(net, asyncio.Protocol(), url.host, url.port, None)) as transport:
        assert transport.can_write_eof()
