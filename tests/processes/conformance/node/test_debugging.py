"""Upstream's conformance tests of the node: ephemeral containers, and exec and logs over WebSockets."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

import aiohttp
import pytest

from kcore.meta.gvk import PODS
from tests.support.conformance.controllers.workloads import unversioned
from tests.support.conformance.pods import World, first, says
from tests.support.conformance.scenarios import together

conformance = pytest.mark.conformance


@conformance(
    '[sig-node] Ephemeral Containers [NodeConformance] will start an ephemeral container in an existing pod [Conformance]'
)
@conformance(
    '[sig-node] Ephemeral Containers [NodeConformance] should update the ephemeral containers in an existing pod [Conformance]'
)
@together
async def test_an_ephemeral_container_is_added_to_a_running_pod(world: World) -> None:
    await world.create('p', 'sleep', '1000')
    await world.running('p')
    debugger = {'name': 'helper', 'image': 'busybox', 'command': ['sh', '-c', 'echo attached; sleep 1000']}
    patch = {'spec': {'ephemeralContainers': [{**debugger, 'stdin': True, 'tty': True}]}}
    patched = await world.client.patch(
        PODS, 'p', patch, world.namespace, kind='strategic', subresource='ephemeralcontainers'
    )
    assert patched['metadata']['generation'] == 2
    pod = await world.until(
        'p', lambda p: 'running' in ((p['status'].get('ephemeralContainerStatuses') or [{}])[0].get('state') or {})
    )
    assert first(pod)['restartCount'] == 0
    await says(world, 'p', 'attached', container='helper')
    query = [('stdout', '1'), ('container', 'helper'), ('command', 'echo'), ('command', 'knock')]
    assert (await channels(world, 'p/exec', query, 'channel.k8s.io'))[1] == b'knock\n'
    pod = unversioned(await world.client.get(PODS, 'p', world.namespace, subresource='ephemeralcontainers'))
    pod['spec']['ephemeralContainers'].append({**debugger, 'name': 'second'})
    updated = await world.client.update(PODS, pod, subresource='ephemeralcontainers')
    assert [c['name'] for c in updated['spec']['ephemeralContainers']] == ['helper', 'second']


async def channels(world: World, path: str, query: list[tuple[str, str]], protocol: str) -> tuple[str, bytes]:
    tls = world.client.config.ssl_context()
    url = f'{world.client.config.servers[0]}/api/v1/namespaces/{world.namespace}/pods/{path}'
    got = b''
    async with (
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as http,
        http.ws_connect(url, params=query, protocols=[protocol]) as ws,
    ):
        async for message in ws:
            data = message.data if isinstance(message.data, bytes) else message.data.encode()
            got += data if protocol == 'binary.k8s.io' else data[1:] if data[:1] == b'\x01' else b''
        return ws.protocol or '', got


@conformance('[sig-node] Pods should support remote command execution over websockets [NodeConformance] [Conformance]')
@together
async def test_commands_run_over_websockets(world: World) -> None:
    await world.create('p', 'sleep', '1000')
    await world.running('p')
    query = [
        ('stderr', '1'),
        ('stdout', '1'),
        ('container', 'c'),
        ('command', 'echo'),
        ('command', 'over the wire'),
    ]
    assert await channels(world, 'p/exec', query, 'channel.k8s.io') == ('channel.k8s.io', b'over the wire\n')


@conformance(
    '[sig-node] Pods should support retrieving logs from the container over websockets [NodeConformance] [Conformance]'
)
@together
async def test_logs_come_over_websockets(world: World) -> None:
    await world.output('p', 'echo', 'one line of log')
    got = await channels(world, 'p/log', [('container', 'c')], 'binary.k8s.io')
    assert got == ('binary.k8s.io', b'one line of log\n')
