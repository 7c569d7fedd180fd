"""An agent process that serves Services and DNS, with and without the privilege for low ports."""

import asyncio
import contextlib
import os
import signal
import socket
from typing import Any

import dns.message
import psutil
import pytest
from pydantic import ValidationError

from kclient.api import Client
from kcore.contracts.balancer import RESERVED_ANNOTATION
from kcore.meta.gvk import ENDPOINTSLICES, EVENTS, NODES, PODS, SERVICES
from knode.node.config import NodeConfig
from tests.lab.waiting import until
from tests.support.knode.agent_world import NODE, World, connected, pod
from tests.support.knode.kills import bury

NET = f'127.{40 + os.getpid() % 20}.{os.getpid() // 20 % 250}'
CLUSTER_DNS = '127.96.0.10'


def service(name: str, address: str, *, port: int, **spec: Any) -> dict[str, Any]:
    ports = [{'name': 'p', 'port': port, 'protocol': 'TCP'}]
    meta = {'name': name, 'namespace': 'default'}
    return {'metadata': meta, 'spec': {'clusterIP': address, 'ports': ports, **spec}}


def piece(name: str, *addresses: str, port: int) -> dict[str, Any]:
    labels = {'kubernetes.io/service-name': name}
    return {
        'metadata': {'name': f'{name}-1', 'namespace': 'default', 'labels': labels},
        'addressType': 'IPv4',
        'ports': [{'name': 'p', 'port': port}],
        'endpoints': [{'addresses': [a]} for a in addresses],
    }


def listens(ip: str, port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((ip, port)) == 0


async def lookup(host: str, port: int, name: str) -> list[str]:
    """Resolve a name to its addresses; empty while no server answers."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.setblocking(False)
        client.connect((host, port))
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(2):
                await loop.sock_sendall(client, dns.message.make_query(name, 'A').to_wire())
                answer = dns.message.from_wire(await loop.sock_recv(client, 4096))
        except OSError, TimeoutError:
            return []
    return sorted(r.to_text() for s in answer.answer for r in s)


async def events(admin: Client, reason: str) -> list[dict[str, Any]]:
    return [e for e in (await admin.list(EVENTS, 'default')).items if e['reason'] == reason]


async def test_an_agent_serves_services_and_names_again_after_a_kill_even_without_the_api(env, tmp_path):
    world = World(tmp_path, env)
    flags = ('--cluster-dns', CLUSTER_DNS, '--dns-listen', f'{NET}.211:10053')
    try:
        await world.start_api()
        await world.start_agent(*flags)
        with socket.create_server((f'{NET}.212', 8080)):
            async with connected(world) as admin:
                made = await admin.create(SERVICES, service('web', '', port=18080))
                address = made['spec']['clusterIP']
                await admin.create(ENDPOINTSLICES, piece('web', f'{NET}.212', port=8080))
                await until(lambda: listens(address, 18080))
                name = 'web.default.svc.cluster.local'
                await until(lambda: lookup(f'{NET}.211', 10053, name), lambda found: found == [address])
                node = await admin.get(NODES, NODE)
                assert node['metadata']['annotations']['dns.kubeling.dev/address'] == f'{NET}.211:10053'
                assert f'127.0.0.1:{world.node_port + 1}' in node['metadata']['annotations'][RESERVED_ANNOTATION]
                saved = tmp_path / 'n1' / 'services.json'
                await until(saved.exists)
                # The Service and its slice come through two watches, and a write may fall between them.
                await until(saved.read_text, lambda text: f'"{address}"' in text and f'"{NET}.212"' in text)
                await world.kill('knode')
                assert not listens(address, 18080)
                world.processes['kapi'].send_signal(signal.SIGSTOP)
                await world.start_agent(*flags)
                await until(lambda: listens(address, 18080))
                await until(lambda: lookup(f'{NET}.211', 10053, name), lambda found: found == [address])
                world.processes['kapi'].send_signal(signal.SIGCONT)
                await world.kill('knode')
                await world.start_agent()
                await until(lambda: listens(address, 18080))

                async def told() -> bool:
                    held = await admin.get(NODES, NODE)
                    return 'dns.kubeling.dev/address' in held['metadata']['annotations']

                await until(told, lambda still: not still)  # it has no name server any more
    finally:
        await world.close()


async def test_a_new_agent_takes_over_while_no_connection_is_refused_or_cut(env, tmp_path):
    async def echo(reader, writer):
        writer.write(await reader.read(1))
        writer.close()

    async def finish(reader, writer):
        with contextlib.closing(writer):
            writer.write(b'x')
            assert await reader.read() == b'x'

    world = World(tmp_path, env)
    flags = ('--take-over', '--cluster-dns', CLUSTER_DNS, '--dns-listen', f'{NET}.231:10053')
    try:
        await world.start_api()
        await world.start_agent(*flags)
        async with await asyncio.start_server(echo, f'{NET}.232', 8080), connected(world) as admin:
            address = (await admin.create(SERVICES, service('web', '', port=18081)))['spec']['clusterIP']
            await admin.create(ENDPOINTSLICES, piece('web', f'{NET}.232', port=8080))
            await until(lambda: listens(address, 18081))
            lasting = await asyncio.open_connection(address, 18081)
            old = world.processes['old'] = world.processes['knode']
            await world.start_agent(*flags)
            while any(
                c.status == psutil.CONN_LISTEN and c.laddr == (address, 18081)
                for c in psutil.Process(old.pid).net_connections()
            ):
                await finish(*await asyncio.open_connection(address, 18081))
            await finish(*lasting)
            assert await old.wait() == 0
            await finish(*await asyncio.open_connection(address, 18081))
            assert await lookup(f'{NET}.231', 10053, 'web.default.svc.cluster.local') == [address]
    finally:
        await world.close()


@pytest.mark.needs('root', 'low-ports')
async def test_without_the_privilege_for_low_ports_services_and_pods_say_so(env, tmp_path):
    """Root without its capabilities has no more privilege than an ordinary user."""
    world = World(tmp_path, env)
    world.prefix = ('setpriv', '--bounding-set=-net_bind_service', '--inh-caps=-net_bind_service')
    try:
        await world.start_api()
        await world.start_agent(
            '--cluster-dns', CLUSTER_DNS, '--dns-listen', f'{NET}.221:10053', '--pod-network', 'host'
        )
        async with connected(world) as admin:
            await admin.create(SERVICES, service('low', '', port=80))
            await admin.create(ENDPOINTSLICES, piece('low', f'{NET}.222', port=8080))

            async def said() -> str:
                found = await events(admin, 'ServiceNotServed')
                return ' '.join(e['message'] for e in found if e['involvedObject']['name'] == 'low')

            await until(said, lambda text: 'take privilege that the node agent does not have' in text)
            await admin.create(PODS, pod('p', 'sh', '-c', 'test -n "$KUBELING_NAMESERVER" && exec sleep 100'))
            await until(lambda: _count(admin, 'MissingClusterDNS'))
    finally:
        await world.close()
        bury(tmp_path)


async def _count(admin: Client, reason: str) -> bool:
    return bool([e for e in await events(admin, reason) if e['involvedObject']['name'] == 'p'])


@pytest.mark.parametrize(
    ('changes', 'words'),
    [
        ({'cluster_dns': 'x'}, 'cluster_dns\n.*must be an IP address'),
        ({'dns_listen': '127.0.0.1:0'}, 'dns_listen must name a port'),
        ({'dns_listen': '127.0.0.1:53', 'proxy_mode': 'none'}, 'need proxy_mode userspace'),
    ],
)
def test_settings_that_make_no_sense_are_refused_by_name(tmp_path, changes, words):
    with pytest.raises(ValidationError, match=words):
        NodeConfig(name='n', kubeconfig=tmp_path, data_dir=tmp_path, **changes)
