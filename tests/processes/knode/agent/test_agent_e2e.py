"""The agent process against a real API server: pods run, survive kills of anything, and leave nothing behind."""

import asyncio
import os
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path

import aiohttp
import orjson
import pytest

from kclient.api import Client
from kclient.errors import ClientError
from kcore.meta.gvk import CONFIGMAPS, EVENTS, NODES, PODS, SECRETS
from knode.runtime.shim.state import latest
from tests.lab.live_files import content_of
from tests.lab.waiting import until
from tests.support.clusters import IS_PRIVATE
from tests.support.hush import hushed
from tests.support.knode import kills
from tests.support.knode.agent.fixtures import client, running, wait_for, world
from tests.support.knode.agent_world import CIDR, NODE, START_S, pod, writing_to

__all__ = ['client', 'world']


async def test_a_pod_serves_on_its_own_address_and_leaves_nothing(client, world, remaining, eventually):
    hello = {
        'name': 'c',
        'image': 'py://knode.images.hello:main',
        'readinessProbe': {'httpGet': {'path': '/healthz', 'port': 8080}, 'periodSeconds': 1},
    }
    for name in ('a', 'b'):  # both on port 8080 of one host
        await client.create(PODS, pod(name) | {'spec': pod(name)['spec'] | {'containers': [hello]}})
    for name in ('a', 'b'):
        p = await wait_for(
            client, name, lambda p: (((p or {}).get('status') or {}).get('containerStatuses') or [{}])[0].get('ready')
        )
        address = p['status']['podIP']
        assert ip_address(address) in ip_network(CIDR)
        async with aiohttp.ClientSession() as http, http.get(f'http://{address}:8080/') as answer:
            assert f'Hello from {name}' in await answer.text()

    async def logged() -> str:
        return await (await client.request('GET', '/api/v1/namespaces/default/pods/a/log')).text()

    log = await until(logged, lambda text: 'GET / HTTP/1.1' in text)
    assert '/healthz' not in log
    for name in ('a', 'b'):
        await client.delete(PODS, name, 'default')
        await wait_for(client, name, lambda p: p is None)
    await eventually(lambda: not list((world.root / 'n1' / 'pods').iterdir()))


async def test_the_outcome_of_a_finished_pod_is_reported(client):
    await client.create(PODS, pod('ok', 'true', restartPolicy='Never'))
    await client.create(PODS, pod('bad', 'sh', '-c', 'exit 3', restartPolicy='Never'))
    await client.create(PODS, pod('gone', 'nosuch', restartPolicy='Never'))
    assert (await wait_for(client, 'ok', lambda p: p['status'].get('phase') == 'Succeeded'))['status']['podIP']
    bad = await wait_for(client, 'bad', lambda p: p['status'].get('phase') == 'Failed')
    assert bad['status']['containerStatuses'][0]['state']['terminated']['exitCode'] == 3
    gone = await wait_for(client, 'gone', lambda p: p['status'].get('phase') == 'Failed')
    assert (
        'executable file not found in $PATH' in gone['status']['containerStatuses'][0]['state']['terminated']['message']
    )
    for name in ('ok', 'bad', 'gone'):
        await client.delete(PODS, name, 'default')
        await wait_for(client, name, lambda p: p is None)


@pytest.mark.needs('userns')
async def test_status_converges_to_the_truth_whatever_is_killed(tmp_path, remaining):
    await kills.storm(tmp_path, steps=16, seed=7, private=IS_PRIVATE)
    assert remaining(tmp_path) == []


async def test_exec_speaks_the_channel_protocol_both_ways(client, world):
    await client.create(PODS, pod('x', 'sleep', '1000'))
    await wait_for(client, 'x', running)
    tls = client.config.ssl_context()
    base = f'https://127.0.0.1:{world.port}/api/v1/namespaces/default/pods/x/exec'
    query = [('command', 'sh'), ('command', '-c'), ('command', 'cat; echo err >&2; exit 3'), ('stdin', 'true')]
    query += [('stdout', 'true'), ('stderr', 'true'), ('container', 'c')]
    got: dict[int, bytes] = {}
    async with (
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as http,
        http.ws_connect(base, params=query, protocols=['v5.channel.k8s.io']) as ws,
    ):
        assert ws.protocol == 'v5.channel.k8s.io'
        await ws.send_bytes(b'\x00' + b'hello')
        await ws.send_bytes(b'\xff\x00')
        async for message in ws:
            got[message.data[0]] = got.get(message.data[0], b'') + message.data[1:]
    assert (got[1], got[2]) == (b'hello', b'err\n')
    status = orjson.loads(got[3])
    assert status['reason'] == 'NonZeroExitCode'
    assert status['details']['causes'] == [{'reason': 'ExitCode', 'message': '3'}]
    await client.delete(PODS, 'x', 'default')
    await wait_for(client, 'x', lambda p: p is None)


def manifest(root: Path, says: str) -> str:
    command = ['sh', '-c', f'echo {says} >> {root}/said; exec sleep 1000']
    spec = {
        'terminationGracePeriodSeconds': 1,
        'containers': [{'name': 'c', 'image': 'busybox', 'command': command}],
    }
    still = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'still'}, 'spec': spec}
    return orjson.dumps(writing_to(root, still)).decode()


async def serving(client: Client) -> None:
    async with asyncio.timeout(START_S):
        while True:
            try:
                await client.get(NODES, NODE)
                return
            except ClientError:
                await asyncio.sleep(0.1)


async def test_a_static_pod_needs_no_api_and_its_mirror_comes_back(world, client, eventually, remaining):
    name = f'still-{NODE}'
    file = world.root / 'manifests' / 'still.json'
    said = world.root / 'said'
    file.write_text(manifest(world.root, 'first'))
    mirror = await wait_for(client, name, running)
    container = mirror['status']['containerStatuses'][0]['containerID']
    assert mirror['metadata']['annotations']['kubernetes.io/config.source'] == 'file'
    assert mirror['metadata']['ownerReferences'][0]['name'] == NODE

    await client.delete(PODS, name, 'default')
    again = await wait_for(client, name, lambda p: running(p) and p['metadata']['uid'] != mirror['metadata']['uid'])
    assert again['status']['containerStatuses'][0]['containerID'] == container, 'the mirror went, the pod did not'

    await world.kill('kapi')
    file.write_text(manifest(world.root, 'second'))
    await eventually(lambda: said.read_text().split() == ['first', 'second'])
    await world.kill('knode')
    await world.start_agent()  # finds its pod, and no API
    await world.start_api()
    await serving(client)
    await wait_for(client, name, running)
    assert said.read_text().split() == ['first', 'second'], 'the pod was adopted, not started again'

    file.unlink()
    await wait_for(client, name, lambda p: p is None)
    await eventually(lambda: not (world.root / 'n1' / 'pods').exists() or not os.listdir(world.root / 'n1' / 'pods'))


async def test_a_container_over_its_memory_limit_is_killed_and_says_so(world, client):
    grow = 'x = bytearray(96 << 20); import time; time.sleep(1000)'
    p = pod('hog', sys.executable, '-c', grow, restartPolicy='Never')
    p['spec']['containers'][0]['resources'] = {'limits': {'memory': '64Mi'}}
    await client.create(PODS, p)
    dead = await wait_for(client, 'hog', lambda p: p and p['status']['phase'] == 'Failed')
    ended = dead['status']['containerStatuses'][0]['state']['terminated']
    assert (ended['reason'], ended['exitCode']) == ('OOMKilled', 137)
    await client.delete(PODS, 'hog', 'default')
    await wait_for(client, 'hog', lambda p: p is None)


async def test_a_node_over_its_memory_budget_evicts_and_recovers(world, client):
    await world.kill('knode')
    await world.start_agent(
        *('--memory', '300Mi'),
        *('--eviction-hard', 'memory.available<100Mi'),
        *('--stats-period-s', '0.2'),
        *('--eviction-pressure-transition-period-s', '5'),
    )
    small = pod('small', 'sleep', '1000')
    small['spec']['containers'][0]['resources'] = {'requests': {'memory': '10Mi'}}
    await client.create(PODS, small)
    # A node reports a start with a delay, which an eviction can overtake.
    await wait_for(client, 'small', running)
    grow = 'x = bytearray(160 << 20); import time; time.sleep(1000)'
    await client.create(PODS, pod('greedy', sys.executable, '-c', grow))
    dead = await wait_for(client, 'greedy', lambda p: p and p['status']['phase'] == 'Failed')
    assert dead['status']['reason'] == 'Evicted'
    assert dead['status']['message'].startswith('The node was low on resource: memory. Threshold quantity: 100Mi')
    assert running(await client.get(PODS, 'small', 'default')), 'it uses no more than it asked for'

    async def pressure() -> str:
        conditions = (await client.get(NODES, NODE))['status']['conditions']
        return next(c['status'] for c in conditions if c['type'] == 'MemoryPressure')

    await until(pressure, lambda status: status == 'True', every_s=0.05)
    await client.create(PODS, pod('late', 'sleep', '1000'))
    late = await wait_for(client, 'late', lambda p: p and p['status']['phase'] in {'Failed', 'Running'})
    assert late['status'].get('message') == 'Pod was rejected: The node had condition: [MemoryPressure]. '
    await until(pressure, lambda status: status == 'False', every_s=0.05)
    for name in ('greedy', 'small', 'late'):
        await client.delete(PODS, name, 'default')
        await wait_for(client, name, lambda p: p is None)


async def test_a_hook_that_hangs_keeps_its_pod_unready_but_not_from_being_deleted(client):
    hanging = pod('hung', 'sleep', '1000')
    hanging['spec']['containers'][0]['lifecycle'] = {'postStart': {'exec': {'command': ['sleep', '1001']}}}
    await client.create(PODS, hanging)
    await until(lambda: client.list(EVENTS, 'default'), lambda events: 'Started' in {e['reason'] for e in events.items})
    status = (await wait_for(client, 'hung', lambda p: p and 'containerStatuses' in p['status']))['status']
    shown = status['containerStatuses'][0]
    assert (status['phase'], shown['ready'], shown['started']) == ('Pending', False, False)
    await client.delete(PODS, 'hung', 'default')
    await wait_for(client, 'hung', lambda p: p is None)


async def test_mounted_objects_follow_the_api_within_one_sync_period(world, client, eventually):
    """The sync period is 60 s, so a change within 30 s came by a watch, even if the agent found the pod running."""
    await client.create(CONFIGMAPS, {'metadata': {'name': 'conf', 'namespace': 'default'}, 'data': {'k': '1'}})
    sources = [{'configMap': {'name': 'conf'}}, {'secret': {'name': 'later', 'optional': True}}]
    volume = {'name': 'v', 'projected': {'sources': sources}}
    made = await client.create(PODS, pod('reader', 'sleep', '1000', volumes=[volume]))
    await wait_for(client, 'reader', running)
    shim = latest((world.root / 'n1' / 'pods' / made['metadata']['uid'] / 'shim.json').read_bytes())
    directory = Path(f'/proc/{shim["pid"]}/cwd/volumes/v')  # as the pod sees it

    def files() -> dict[str, str]:
        return {p.name: content_of(p).decode() for p in directory.iterdir() if not p.name.startswith('..')}

    await client.patch(CONFIGMAPS, 'conf', {'data': {'k': '2'}}, 'default')
    await eventually(lambda: files() == {'k': '2'}, within_s=30)
    await world.kill('knode')
    await client.patch(CONFIGMAPS, 'conf', {'data': {'k': '3'}}, 'default')
    await world.start_agent()
    await eventually(lambda: files() == {'k': '3'}, within_s=45)
    secret = {'metadata': {'name': 'later', 'namespace': 'default'}, 'stringData': {'s': hushed('x')}}
    await client.create(SECRETS, secret)
    await eventually(lambda: files() == {'k': '3', 's': hushed('x')}, within_s=30)
    await client.delete(PODS, 'reader', 'default')
    await wait_for(client, 'reader', lambda p: p is None)
