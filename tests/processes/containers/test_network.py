"""NetworkPolicies and load balancers on real pods.

The model is that of upstream's test/e2e/network/netpol: pods a, b and c in namespaces x, y and z, and a truth table of
all pairs. A pair is probed directly, through a Service that the kernel translates and through one that the agent
relays. An answer counts only if the server has seen the client's own address.
"""

import asyncio
import contextlib
import re

import pytest

from kapi.faults.resource import FAULTRULES
from kclient.catchup import caught_up
from kcore.contracts.balancer import entries_of, served_port
from kcore.contracts.private import CLUSTER_CIDR, machine_address
from kcore.meta.gvk import ENDPOINTSLICES, NAMESPACES, NODES, PODS, SERVICES
from knode.network.netns.router import GATEWAY
from tests.support.containers.policies import (
    DENY_ALL,
    NAMES,
    into,
    open_model,
    out_of,
    settled,
    tables,
)

REACH = """
import os, socket, sys, threading, time
def attempt(name, function, argument):
    function(*argument)
    os.write(1, f'reached-{name}.'.encode())
pod, connecting_s, resolving_s = sys.argv[1], *map(float, sys.argv[2:])
began, threads = time.monotonic(), []
for patience_s, *task in (
    (connecting_s, 'pod', socket.create_connection, [(pod, 80)]),
    (connecting_s, 'api', socket.create_connection, [(os.environ['KUBERNETES_SERVICE_HOST'], 443)]),
    (resolving_s, 'dns', socket.gethostbyname, ['kubernetes.default.svc.cluster.local.']),
):
    threads.append((patience_s, threading.Thread(target=attempt, args=task, daemon=True)))
    threads[-1][1].start()
for patience_s, thread in threads:
    thread.join(began + patience_s - time.monotonic())
os._exit(0)
"""
"""A program that prints which of a pod, the API and the name server answer in time. Errors go to the log."""


@pytest.fixture
async def model(machine, registry):
    async with open_model(machine, registry) as made:
        yield made


async def test_network_policies_allow_exactly_what_their_truth_tables_say(model, machine):
    await asyncio.gather(*map(model.start, NAMES))
    for title, (policies, reaches) in tables(model.ip).items():
        await model.apply(**policies)
        await model.expect(title, reaches)

    marked = {'matchLabels': {'marked': 'yes'}}
    peers = [{'podSelector': marked}, {'namespaceSelector': marked}]
    await model.apply(x=[into('a', *peers)], y=[DENY_ALL | {'podSelector': marked}])
    await model.expect('before labels', lambda s, d, p: d != 'xa')
    change = {'metadata': {'labels': marked['matchLabels']}}
    await model.client.patch(NAMESPACES, model.spaces['z'].namespace, change)
    for space in 'xy':
        await model.client.patch(PODS, 'b', change, model.spaces[space].namespace)

    def labelled(s, d, p):
        return 'yb' not in {s, d} and (d != 'xa' or s == 'xb' or s[0] == 'z')

    await model.expect('after labels', labelled)
    machine.kill('node-1', 'STOP')
    try:
        await model.expect('stopped agent', labelled, ways=5)
    finally:
        machine.kill('node-1')
    await model.expect('next agent', labelled)
    await model.apply()
    await model.expect('no policies', lambda s, d, p: True)
    assert (await model.client.list(ENDPOINTSLICES, label_selector='kubeling.dev/policy-peers')).items == []


async def test_a_policy_that_reaches_the_nodes_late_holds_once_they_have_caught_up(model):
    await asyncio.gather(model.start('xa'), model.start('ya'))
    target = model.ip['xa'], 80, 'TCP'
    await model.sees('ya', {target: model.ip['ya']})
    x = model.spaces['x']
    spec = {'match': {'resources': ['networkpolicies'], 'namespace': x.namespace}, 'watch': 'delay', 'delay': '1s'}
    await model.client.create(FAULTRULES, {'metadata': {'name': x.namespace}, 'spec': spec})
    try:
        x.kubectl('wait', '--for=condition=Ready', f'faultrule/{x.namespace}')
        await model.apply(x=[DENY_ALL])
        assert await model.ask('ya', [(target, False)], 1) == ['']
    finally:
        await model.client.delete(FAULTRULES, x.namespace)


async def test_a_policy_holds_from_the_first_packet_and_reports_pods_where_it_is_not_enforced(model):
    x = model.spaces['x']
    dns = {'namespaceSelector': {}, 'podSelector': {'matchLabels': {'k8s-app': 'kube-dns'}}}
    await model.apply(x=[DENY_ALL, out_of('d', dns, ports=[{'port': 53, 'protocol': 'UDP'}])])
    await asyncio.gather(model.start('xa'), model.start('ya'))  # the node's probes pass

    async def reached(space, name, connecting_s, resolving_s):
        command = 'python3', '-c', REACH, model.ip['ya'], str(connecting_s), str(resolving_s)
        return {*re.findall(r'reached-(pod|api|dns)', await space.output(name, *command, image='small-python'))}

    found = await asyncio.gather(reached(x, 'p', 1, 1), reached(x, 'd', 1, 60), reached(model.spaces['y'], 'p', 60, 60))
    assert found == [set(), {'dns'}, {'pod', 'api', 'dns'}]

    await x.idle('shared', hostNetwork=True)

    async def silent(_):
        return "machine's network: shared\n" not in x.kubectl('describe', 'networkpolicy', 'p0')

    await settled(silent)
    assert 'not enforced' in await x.event('NetworkPolicyNotEnforced')


async def test_policies_apply_to_clients_of_load_balancers_node_ports_and_host_ports(model, machine):
    x = model.spaces['x']
    (friend, stranger, outsider) = ('127.9.0.1', '127.9.0.2', '127.10.0.1')
    await asyncio.gather(model.start('xa', {'containerPort': 80, 'hostPort': 18091}), model.start('xb'))
    service = await model.expose(
        'xa',
        'lb',
        type='LoadBalancer',
        externalTrafficPolicy='Local',
        loadBalancerSourceRanges=['127.0.0.1/32', '127.9.0.0/16', '127.64.0.0/11', CLUSTER_CIDR],
    )
    await caught_up(x.client)
    [entry] = entries_of(await x.client.get(SERVICES, 'lb', x.namespace))
    balancer = (entry['ip'], served_port(entry, 90))
    node = (await x.ready('a'))['status']['hostIP']
    if 'ip_unprivileged_port_start' in machine.printed:
        assert f'{entry["ip"]}:20090' in x.kubectl('get', 'service', 'lb')
    node_port = service['spec']['ports'][0]['nodePort']
    outside = machine_address(await x.client.get(NODES, 'node-1'))
    frontends = [(*balancer, 'TCP'), (*balancer, 'UDP'), (node, node_port, 'TCP'), (node, 18091, 'TCP')]
    of_machine = [*frontends[:2], (outside, node_port, 'TCP')] if machine.is_private else frontends
    local = node if machine.is_private else GATEWAY
    everybody = {
        (*d, c): local if machine.is_private else c or local for d in of_machine for c in (friend, stranger, '')
    }
    await model.sees(None, everybody | {(*frontends[0], outsider): ''})
    await model.sees('xb', dict.fromkeys([*frontends, (entry['ip'], 90)], model.ip['xb']))

    reader, writer = await asyncio.open_connection(*balancer)
    with contextlib.closing(writer):
        await reader.readexactly(len(local))
        await model.apply(x=[into('a', {'ipBlock': {'cidr': '127.9.0.0/16', 'except': [f'{stranger}/32']}})])
        only_friend = {target: seen if target[-1] == friend else '' for target, seen in everybody.items()}
        await model.sees(None, only_friend)
        await model.sees('xb', dict.fromkeys(frontends, ''))
        writer.write(b'open')
        assert await reader.readexactly(4) == b'open', 'established connections stay'

    for agent in ('node-1', 'node-2'):
        machine.kill(agent)
    await model.sees(None, only_friend)
