"""The proxy's controller: how watched Services become listeners, and which events a failure to listen causes."""

import asyncio
import contextlib
import os
import socket
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from prometheus_client import CollectorRegistry

from kclient.informer import Informer
from kclient.reflector import Begin, Commit, Delete, Put
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.urls import ServiceUrl
from kcore.env import Env
from kcore.meta.gvk import ENDPOINTSLICES, PODS, SERVICES
from kcore.ports import bind_error
from kcore.tasks import start_detached, stop
from knode.network.proxy import backlog, scans, work
from knode.network.proxy.dial import Dial
from knode.network.proxy.health import HealthPort
from knode.network.proxy.model import Backend, Frontend, Health
from knode.network.proxy.plan import NodeFacts
from knode.network.proxy.proxier import SERVICE_INDEX, Proxier, service_of
from knode.network.proxy.remote import Nowhere
from tests.lab.waiting import until
from tests.support import loops
from tests.support.knode.network.gaps import failing_cases
from tests.support.ports import free_port

NET = f'127.{40 + os.getpid() % 20}.{os.getpid() // 20 % 250}'
VIP = f'{NET}.101'
NODE = f'{NET}.102'
POD = f'127.{70 + os.getpid() % 20}.{os.getpid() // 20 % 250}.103'


@pytest.fixture
async def world(env: Env, request: pytest.FixtureRequest, tmp_path) -> Any:
    client: Any = SimpleNamespace(env=env)
    made = SimpleNamespace(
        services=Informer(client, SERVICES),
        pods=Informer(client, PODS),
        told=[],
        facts=NodeFacts('n1', NODE),
        slices=Informer(client, ENDPOINTSLICES, indexers={SERVICE_INDEX: service_of}),
        registry=CollectorRegistry(),
    )
    events: Any = SimpleNamespace(event=lambda obj, kind, reason, text: made.told.append((obj['kind'], reason, text)))
    proxier = Proxier(
        env,
        lambda: made.facts,
        lambda: 24,
        services=made.services,
        slices=made.slices,
        pods=made.pods,
        events=events,
        registry=made.registry,
        gaps=GapRecorder(env, tmp_path / 'node-1'),
        min_sync_s=getattr(request, 'param', 0.0),
    )
    made.proxier, serial = proxier, iter(range(1, 1000))

    def put(informer: Informer, obj: dict[str, Any]) -> None:
        obj = {**obj, 'metadata': {**obj['metadata'], 'resourceVersion': str(next(serial))}}
        informer.apply([Put(obj)])

    made.put = put
    made.pod = lambda **more: put(made.pods, pod(**more))
    made.service = lambda **spec: put(made.services, service(**spec))
    made.slice = lambda *addresses: put(made.slices, piece(*addresses))
    for informer in (made.services, made.slices):
        informer.apply([Begin(), Commit('1')])
    task = start_detached('proxy', proxier.run())
    with socket.create_server((POD, 8080)):
        yield made
        await stop(task)


def service(**spec: Any) -> dict[str, Any]:
    ports = [{'name': 'web', 'port': 18080, 'protocol': 'TCP', 'nodePort': 30080}]
    return {
        'metadata': {'name': 's', 'namespace': 'd'},
        'spec': {'type': 'NodePort', 'clusterIP': VIP, 'ports': ports, **spec},
    }


def piece(*addresses: str) -> dict[str, Any]:
    return {
        'metadata': {'name': 's-1', 'namespace': 'd', 'labels': {'kubernetes.io/service-name': 's'}},
        'addressType': 'IPv4',
        'ports': [{'name': 'web', 'port': 8080}],
        'endpoints': [{'addresses': [a], 'nodeName': 'n1'} for a in addresses],
    }


def pod(*, ready: bool = True, **spec: Any) -> dict[str, Any]:
    conditions = [{'type': 'Ready', 'status': str(ready)}]
    return {
        'metadata': {'name': 'p', 'namespace': 'd'},
        'spec': spec,
        'status': {'podIP': POD, 'phase': 'Running', 'conditions': conditions},
    }


def listens(ip: str, port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((ip, port)) == 0


@pytest.mark.parametrize('world', [3600.0], indirect=True)
async def test_a_change_right_after_a_sync_waits_for_the_pause_and_counts_as_work(world):
    world.slice(POD)
    world.service()
    await until(lambda: listens(VIP, 18080))
    world.slice()
    for _ in range(100):  # a sync needs only turns of the loop
        await asyncio.sleep(0)
    assert listens(VIP, 18080)
    assert world.proxier.has_work()


async def test_frontends_follow_changes_of_services_slices_and_the_nodes_own_facts(world):
    world.slice(POD)
    world.service()
    await until(lambda: listens(VIP, 18080) and listens(NODE, 30080))
    world.facts = NodeFacts('n1', f'{NET}.104')
    world.proxier.look()
    await until(lambda: listens(f'{NET}.104', 30080) and not listens(NODE, 30080))
    world.slice()
    await until(lambda: not listens(VIP, 18080))
    world.slice(POD)
    await until(lambda: listens(VIP, 18080))
    world.services.apply([Delete(service())])
    await until(lambda: not listens(VIP, 18080) and not listens(f'{NET}.104', 30080))
    value = world.registry.get_sample_value
    assert value('kubeproxy_sync_proxy_rules_service_changes_total') == 2
    assert value('kubeproxy_sync_proxy_rules_endpoint_changes_total') == 3
    assert value('kubeproxy_sync_proxy_rules_duration_seconds_count') > 0
    assert value('kubeling_proxy_frontends') == 0


async def test_a_service_that_cannot_be_served_gets_an_event(world):
    with socket.create_server((VIP, 18080)):
        world.service()
        world.slice(POD)
        await until(lambda: world.told)
    [(kind, reason, text)] = world.told
    assert (kind, reason) == ('Service', 'ServiceNotServed')
    assert text.startswith(f'this machine cannot reach {VIP}:18080/TCP: another process has taken the port')


async def test_a_service_that_looks_open_although_its_backend_is_closed_gets_an_event(world):
    closed = POD.removesuffix('3') + '4'
    world.service()
    world.slice(closed)
    await until(lambda: listens(VIP, 18080) and listens(NODE, 30080) and world.told)
    kind, reason, text = world.told[0]
    assert (kind, reason) == ('Service', 'BackendUnreachable')
    assert text.startswith(f'{closed}:8080 took no connection')


async def test_an_agent_that_has_no_socket_resets_the_client_and_does_not_blame_the_backend(world, monkeypatch):
    works = []

    def no_socket(self, kind, client, server, then):
        works.append(self)
        then(None)

    monkeypatch.setattr(work.Work, 'toward', no_socket)
    world.service()
    world.slice(POD)
    await until(lambda: listens(VIP, 18080) and works)
    assert (works[0].connections, works[0].refused) == (0, len(works))
    assert world.told == []
    answers = []
    Dial(NODE, [backend := Backend(POD, 8080)], works[0], lambda *answer: answers.append(answer), 60.0)
    assert answers == [(None, backend)], 'a caller without `unable` is told that no backend has answered'


@pytest.fixture
async def closed_ports(world):
    """A Service and a host port whose pods listen on nothing."""
    world.service()
    world.slice(POD.removesuffix('3') + '4')
    world.pod(containers=[{'ports': [{'hostPort': 18081, 'containerPort': 8081}]}])
    await until(lambda: world.registry.get_sample_value('kubeling_proxy_frontends') == 3)


@pytest.mark.parametrize(
    ('ip', 'port', 'subject'),
    [('vip', 18080, 'Service d/s'), ('node', 30080, 'Service d/s'), ('node', 18081, 'Pod d/p')],
)
@pytest.mark.usefixtures('closed_ports')
async def test_a_client_that_takes_a_closed_port_for_open_fails_a_strict_run(tmp_path, ip, port, subject):
    assert listens(VIP if ip == 'vip' else NODE, port)
    await until(lambda: failing_cases(tmp_path))
    assert failing_cases(tmp_path)[0].startswith(f'{subject}: A client took its port for open')


@pytest.mark.parametrize('request_bytes', [b'GET', b''])
@pytest.mark.usefixtures('closed_ports')
async def test_a_client_that_sends_or_waits_is_reset_and_has_no_gap(tmp_path, request_bytes):
    with socket.create_connection((VIP, 18080)) as client:
        client.sendall(request_bytes)
        client.setblocking(False)
        with pytest.raises(ConnectionResetError):
            await asyncio.get_running_loop().sock_recv(client, 1)
    assert not failing_cases(tmp_path)


@pytest.mark.usefixtures('closed_ports')
async def test_a_client_that_gave_up_waiting_before_the_backend_failed_has_no_gap(world, tmp_path, monkeypatch):
    monkeypatch.setattr(scans, 'SCAN_S', 0.02)
    with socket.create_connection((VIP, 18080), timeout=0.06) as client, pytest.raises(TimeoutError):
        client.recv(1)  # blocks the proxy too
    await until(lambda: world.told)
    await world.proxier.idle()
    assert not failing_cases(tmp_path)


async def test_an_address_of_another_machine_is_ignored_silently_unless_it_is_the_cluster_ip(world):
    world.slice(POD)
    world.service(externalIPs=['198.51.100.1'])
    await until(lambda: listens(VIP, 18080))
    assert not world.told
    world.service(clusterIP='198.51.100.2')
    await until(lambda: world.told)
    assert 'outside 127.0.0.0/8' in world.told[0][2]
    ports, shared = world.proxier._running
    assert [frontend.ip for frontend in (*ports._open, *ports.closed)] == [NODE], 'the agent has not tried to bind it'
    assert isinstance(shared.carrier_to('198.51.100.2'), Nowhere), 'nor would it dial its other ports for a pod'


async def test_the_health_check_port_tells_load_balancers_whether_this_node_has_endpoints(world):
    local = {'type': 'LoadBalancer', 'externalTrafficPolicy': 'Local', 'healthCheckNodePort': 31000}
    world.service(**local)

    async def ask() -> tuple[str, dict[str, Any]]:
        reader, writer = await asyncio.open_connection(NODE, 31000)
        writer.write(b'GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n')
        head, _, body = (await reader.read()).partition(b'\r\n\r\n')
        writer.close()
        assert b'Content-Type: application/json' in head
        return head.split()[1].decode(), orjson.loads(body)

    await until(lambda: listens(NODE, 31000))
    assert await ask() == (
        '503',
        {'service': {'namespace': 'd', 'name': 's'}, 'localEndpoints': 0, 'serviceProxyHealthy': True},
    )
    world.slice(POD)
    await until(lambda: listens(VIP, 18080))
    status, body = await ask()
    assert (status, body['localEndpoints']) == ('200', 1)
    world.service(**local | {'externalTrafficPolicy': 'Cluster'})
    await until(lambda: not listens(NODE, 31000))


def test_the_health_check_port_answers_on_the_event_loop_of_an_agent():
    async def ask():
        with contextlib.closing(HealthPort((NODE, 31000), Health('d/s', 1))) as port:
            await port.start()
            reader, writer = await asyncio.open_connection(NODE, 31000)
            with contextlib.closing(writer):
                writer.write(b'GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n')
                return await reader.read()

    assert loops.run(asyncio.wait_for(ask(), 30)).startswith(b'HTTP/1.1 200 OK\r\n')


async def test_the_health_check_port_ends_a_connection_whose_request_does_not_end(monkeypatch):
    monkeypatch.setattr('knode.network.proxy.health.PATIENCE_S', 0.01)
    with contextlib.closing(HealthPort((NODE, 31000), Health('d/s', 1))) as port:
        await port.start()
        reader, writer = await asyncio.open_connection(NODE, 31000)
        with contextlib.closing(writer), contextlib.suppress(ConnectionResetError):
            writer.write(b'GET /healthz HTTP/1.1\r\n')
            assert await asyncio.wait_for(reader.read(), 30) == b''


async def test_a_local_external_policy_refuses_outsiders_but_leads_pods_to_other_nodes(world):
    external = f'{NET}.104'
    elsewhere = piece(POD)
    elsewhere['endpoints'][0]['nodeName'] = 'n2'
    world.put(world.slices, elsewhere)
    world.service(externalTrafficPolicy='Local', externalIPs=[external])
    await until(lambda: listens(VIP, 18080) and not world.proxier.has_work())
    ports, _ = world.proxier._running
    for address in ((external, 18080), (NODE, 30080)):
        assert not listens(*address)
        assert [backend.ip for backend in ports.route_of_pods(Frontend('TCP', *address)).target.backends] == [POD]


async def test_host_ports_lead_to_the_pod_while_it_is_ready(world):
    ports = [{'containerPort': 8080, 'hostPort': 18099}, {'containerPort': 8080, 'hostPort': 18098, 'hostIP': VIP}]
    containers = [{'name': 'c', 'ports': ports}]
    world.pod(containers=containers)
    await until(lambda: listens(NODE, 18099) and listens(VIP, 18098))
    assert not listens(VIP, 18099)
    world.facts = NodeFacts('n1', f'{NET}.105')
    world.proxier.look()
    await until(lambda: listens(f'{NET}.105', 18099) and not listens(NODE, 18099))
    world.pod(containers=containers, ready=False)
    await until(lambda: not listens(VIP, 18098))
    world.pod(containers=containers)
    await until(lambda: listens(VIP, 18098))
    world.pods.apply([Delete(pod(containers=containers))])
    await until(lambda: not listens(VIP, 18098))


def put_many(world: Any, namespace: str, address: str, count: int, **spec: Any) -> None:
    """A Service with the ports from 18000 on, and its slice."""
    ports = [{'name': f'p{n}', 'port': 18000 + n} for n in range(count)]
    meta = {'name': 's', 'namespace': namespace, 'labels': {'kubernetes.io/service-name': 's'}}
    world.put(world.slices, piece(POD) | {'metadata': meta, 'ports': [port | {'port': 8080} for port in ports]})
    world.put(world.services, {'metadata': meta, 'spec': {'clusterIP': address, 'ports': ports, **spec}})


@pytest.fixture
def small(monkeypatch):
    monkeypatch.setattr(work, 'PORTS_MAX', 20)
    monkeypatch.setattr(backlog, 'SLICE_S', 0.0)


async def test_a_namespace_that_uses_all_of_the_nodes_ports_yields_to_others_and_gets_an_event(small, world):
    put_many(world, 'greedy', VIP, 100)
    await until(lambda: listens(VIP, 18019) and world.told)
    put_many(world, 'other', NODE, 15)
    await until(lambda: listens(NODE, 18009))
    assert [sum(listens(ip, 18000 + n) for n in range(100)) for ip in (VIP, NODE)] == [10, 10]
    assert len(world.told) <= 10, 'a few events for each Service, not one for each port'
    assert all(told[1] == 'ServiceNotServed' and 'has its share' in told[2] for told in world.told)


async def test_other_tasks_run_between_the_ports_of_one_service(small, world):
    put_many(world, 'd', VIP, 20)
    seen = set()
    while 20 not in seen:
        await asyncio.sleep(0)
        seen.add(world.registry.get_sample_value('kubeling_proxy_frontends'))
    assert len(seen) > 10


def test_namespaces_take_turns_in_the_backlog():
    waiting = backlog.Backlog[str]()
    for item in ('a1', 'a2', 'a1', 'a3', 'b1'):
        waiting.put(item[0], item)
    assert [waiting.take() for _ in [*waiting]] == ['a1', 'b1', 'a2', 'a3']


async def test_an_external_ip_does_not_take_the_node_port_of_a_service_without_endpoints(world):
    put_many(world, 'tenant', VIP, 1, externalIPs=[NODE])
    await until(lambda: listens(NODE, 18000))
    world.service(ports=[{'name': 'web', 'port': 18080, 'nodePort': 18000}])
    await until(lambda: not listens(NODE, 18000))
    assert 'has given this port to another Service' in world.told[0][2]


async def test_the_port_of_a_url_is_held_while_its_service_is_gone_and_served_when_it_returns(world):
    port = free_port()

    async def state():
        await until(lambda: not world.proxier.has_work())
        return listens('127.0.0.1', port), bool(bind_error(socket.SOCK_STREAM, '127.0.0.1', port))

    world.proxier.serve_urls([ServiceUrl(port, 'd/s', 'web', 18080)])
    assert await state() == (False, True)
    world.slice(POD)
    world.service()
    assert await state() == (True, True)
    world.services.apply([Delete(world.services.store.get('d/s'))])
    world.pod(containers=[{'ports': [{'hostIP': '127.0.0.1', 'hostPort': port, 'containerPort': 8080}]}])
    assert await state() == (False, True)
    world.pod(containers=[])
    world.service()
    assert await state() == (True, True)
    world.proxier.serve_urls([])
    assert await state() == (False, False)


@pytest.fixture
def quick_retry(monkeypatch):
    monkeypatch.setattr('knode.network.proxy.proxier.RETRY_S', 0.01)


async def test_a_limit_that_lasts_is_reported_again_after_a_while(quick_retry, world):
    await until(lambda: not world.proxier.has_work())
    world.service()

    def is_repeated():
        world.proxier._running[1].on_limit('1 TCP connections', NODE, 'd/s')
        return len(world.told) > 1

    await until(is_repeated)
    assert {reason for _, reason, _ in world.told} == {'ProxyLimitReached'}


async def test_a_limit_is_reported_once_at_the_service_that_loses_by_it(world):
    world.slice(POD)
    world.service()
    await until(lambda: not world.proxier.has_work())
    limited = world.proxier._running[1]
    limited.connections_max = 0
    with contextlib.ExitStack() as stack:
        for _ in range(2):
            stack.enter_context(socket.create_connection((VIP, 18080), source_address=(NODE, 0)))
        await until(lambda: limited.refused == 2)
    [(kind, reason, text)] = world.told
    assert (kind, reason) == ('Service', 'ProxyLimitReached')
    assert text.startswith(f'node n1 has reached its limit of 0 TCP connections, and cuts off those from {NODE} to d/s')
