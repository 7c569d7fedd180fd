"""The way to a registry: proxies, and the quick test of whether there is a way at all."""

import asyncio
import socket
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from yarl import URL

from kcore.env import Env
from kcore.network.http import session
from knode.images.registry.client import RegistrySession, Repository
from knode.images.registry.hosts import Hosts
from knode.images.registry.keyring import Keyring
from knode.images.registry.proxies import proxy_of
from knode.images.registry.reach import Reach
from knode.images.registry.routes import add_routes
from knode.node.errors import RegistryUnreachable

pytestmark = pytest.mark.both_loops


@pytest.fixture(autouse=True)
def no_proxies(monkeypatch):
    for name in ('http_proxy', 'https_proxy', 'no_proxy'):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


@pytest.mark.parametrize(
    ('text', 'proxy'),
    [
        ('proxy:3128', 'http://proxy:3128'),
        ('u:p@proxy', 'http://u:p@proxy'),
        ('https://proxy', 'https://proxy'),
        ('socks5h://proxy', 'socks5h://proxy:1080'),
        ('proxy:port', 'None'),
    ],
)
def test_a_proxy_is_read_as_go_reads_it(monkeypatch, text, proxy):
    monkeypatch.setenv('HTTPS_PROXY', text)
    monkeypatch.setenv('https_proxy', 'http://second')
    assert str(proxy_of(URL('https://r.test'))) == proxy
    assert proxy_of(URL('http://r.test')) is proxy_of(URL('https://127.0.0.1:5000')) is None


@pytest.mark.parametrize(
    ('entries', 'direct'),
    [
        ('', []),
        ('x, LAN.test', ['lan.test', 'r.lan.test:5000']),
        ('.lan.test', ['r.lan.test:5000']),
        ('*.lan.test', ['r.lan.test:5000']),
        ('lan.test:443', ['lan.test']),
        ('10.0.0.0/8,fd00::/8', ['10.1.2.3:5000', '[fd00::1]']),
        ('10.1.2.3:1,[fd00::1]:443', ['[fd00::1]']),
        ('x,*', ['lan.test', 'r.lan.test:5000', 'plan.test', '10.1.2.3:5000', '[fd00::1]']),
    ],
)
def test_no_proxy_names_domains_ports_and_networks(monkeypatch, entries, direct):
    monkeypatch.setenv('https_proxy', 'proxy:3128')
    monkeypatch.setenv('no_proxy', entries)
    hosts = ('lan.test', 'r.lan.test:5000', 'plan.test', '10.1.2.3:5000', '[fd00::1]')
    assert [host for host in hosts if proxy_of(URL(f'https://{host}')) is None] == direct


@asynccontextmanager
async def proxy(serve):
    """The address of a server on loopback that gives each connection to `serve`."""

    async def connected(reader, writer):
        with closing(writer):
            await serve(reader, writer)

    async with await asyncio.start_server(connected, '127.0.0.1', 0) as server:
        yield f'127.0.0.1:{server.sockets[0].getsockname()[1]}'


async def manifest(hosts, node=None):
    async with session(Env.real()) as http:
        add_routes(http.connector, node)
        repository = Repository(
            RegistrySession(Env.real(), hosts, http), hosts.endpoints('r.test')[0], 'app', None, Keyring()
        )
        return await (await repository.request('GET', 'manifests/1', {})).read()


async def test_a_socks_proxy_gets_the_login_and_the_name_of_the_registry(monkeypatch):
    heard = []

    async def socks(reader, writer):
        await reader.readexactly((await reader.readexactly(2))[1])
        for answer, size in ((b'\5\2', 5), (b'\1\0', 13)):
            writer.write(answer)
            heard.append(await reader.readexactly(size))
        writer.write(b'\5\0\0\1' + bytes(6))
        heard.append((await reader.readuntil(b'\r\n\r\n')).splitlines()[0])
        writer.write(b'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}')

    async with proxy(socks) as address:
        monkeypatch.setenv('HTTP_PROXY', f'socks5://u:p@{address}')
        monkeypatch.setenv('HTTPS_PROXY', '127.0.0.1:9')  # TLS is tried first, and must not ask the machine's resolver
        assert await manifest(Hosts.of({}, ['r.test'])) == b'{}'
    assert heard == [b'\1\1u\1p', b'\5\1\0\3\6r.test\0\x50', b'GET /v2/app/manifests/1 HTTP/1.1']


async def test_a_proxy_without_a_scheme_is_asked_and_its_refusal_does_not_show_its_password(monkeypatch):
    async def refuse(reader, writer):
        await reader.readuntil(b'\r\n\r\n')
        writer.write(b'HTTP/1.1 407 Who\r\nContent-Length: 0\r\n\r\n')

    async with proxy(refuse) as address:
        monkeypatch.setenv('HTTPS_PROXY', f'u:password@{address}')
        with pytest.raises(RegistryUnreachable, match=r'manifests/1": the proxy answered 407 Who$'):
            await manifest(Hosts())


async def test_a_registry_in_a_private_cluster_is_reached_from_the_nodes_network(served):
    served.content.image('app', '1', [])
    connect = AsyncMock(return_value=socket.create_connection(('127.0.0.1', URL(f'//{served.address}').port)))
    node = SimpleNamespace(covers=lambda host: host == '127.0.0.2', connect=connect)
    assert b'schemaVersion' in await manifest(Hosts.of({'r.test': 'http://127.0.0.2:9'}, []), node)
    connect.assert_awaited_once_with('127.0.0.2', 9)


async def test_a_registry_is_reachable_although_its_first_addresses_are_not(monkeypatch):
    async def connect(factory, host, port):
        if host == 'refuses':
            raise ConnectionRefusedError
        if host != 'answers':
            await asyncio.Event().wait()
        return Mock(), None

    found = [(0, socket.SOCK_STREAM, 0, '', (address, 443)) for address in ('drops', 'refuses', 'answers')]
    monkeypatch.setattr(asyncio.get_running_loop(), 'getaddrinfo', AsyncMock(return_value=found))
    env = SimpleNamespace(clock=Env.real().clock, net=SimpleNamespace(connect=connect))
    assert await Reach(env, Hosts()).why_not('r.test') == ''


@pytest.mark.parametrize('insecure', ['r.test', '127.0.0.0/8'])
@pytest.mark.parametrize('open_port', [80, 443])
async def test_an_insecure_registry_is_reachable_at_the_port_of_either_scheme(monkeypatch, insecure, open_port):
    async def connect(factory, host, port):
        if port != open_port:
            raise ConnectionRefusedError
        return Mock(), None

    found = [(0, socket.SOCK_STREAM, 0, '', ('127.0.0.1', 0))]
    monkeypatch.setattr(asyncio.get_running_loop(), 'getaddrinfo', AsyncMock(return_value=found))
    env = SimpleNamespace(clock=Env.real().clock, net=SimpleNamespace(connect=connect))
    assert await Reach(env, Hosts.of({}, [insecure])).why_not('r.test') == ''
