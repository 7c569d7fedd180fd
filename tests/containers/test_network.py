"""NetworkPolicies and load balancers on real pods.

The model is that of upstream's test/e2e/network/netpol: pods a, b and c in namespaces x, y and z, and a truth table of
all pairs. A pair is probed directly, through a Service that the kernel translates and through one that the agent
relays. An answer counts only if the server has seen the client's own address.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import re
import time
from pathlib import Path

import pytest

from kapi.faults.resource import FAULTRULES
from kclient.catchup import caught_up
from kcore.contracts.balancer import entries_of, served_port
from kcore.contracts.private import CLUSTER_CIDR, machine_address
from kcore.meta.gvk import ENDPOINTSLICES, NAMESPACES, NETWORKPOLICIES, NODES, PODS, SERVICES
from knode.network.netns.router import GATEWAY
from tests.conformance.pods import WITHIN_S, open_world
from tests.containers import prober
from tests.containers.conftest import Pods

pytestmark = pytest.mark.e2e

NAMES = [space + pod for space in 'xyz' for pod in 'abc']
PORTS = [(port, protocol) for port in (80, 81) for protocol in ('TCP', 'UDP')]
DENY_ALL = {'policyTypes': ['Ingress', 'Egress']}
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


def peer(space=None, pod=None):
    """A NetworkPolicy peer. Each letter selects one namespace or pod, and an empty string selects all."""
    selectors = {'namespaceSelector': space, 'podSelector': pod}
    return {
        field: {'matchExpressions': [{'key': 'name', 'operator': 'In', 'values': [*names]}]} if names else {}
        for field, names in selectors.items() if names is not None
    }  # fmt: skip


def into(pod, *peers, ports=()):
    return {**peer(pod=pod), 'ingress': [{'from': peers, 'ports': ports}]}


def out_of(pod, *peers, ports=()):
    return {**peer(pod=pod), 'policyTypes': ['Egress'], 'egress': [{'to': peers, 'ports': ports}]}


def tables(ip):
    """Name → policies by namespace, and whether a source reaches a destination at a (port, protocol)."""

    def all_but(name):
        return {'ipBlock': {'cidr': '0.0.0.0/0', 'except': [f'{ip[name]}/32']}}

    return {
        'default deny': (
            {'x': [{}], 'y': [{'policyTypes': ['Egress']}]}, lambda s, d, p: d[0] != 'x' and s[0] != 'y',
        ),
        'ingress selectors': (
            {'x': [into('a', peer(pod='b')), into('b', peer('y')), into('c', peer('yz', 'a'))],
             'y': [into('a', peer('z'), peer(pod='b')), into('b', peer('', 'c')), into('c', peer('q'))]},
            lambda s, d, p: s in {
                'xa': 'xb', 'xb': 'ya yb yc', 'xc': 'ya za', 'ya': 'za zb zc yb', 'yb': 'xc yc zc', 'yc': '',
            }.get(d, s),
        ),
        'egress selectors': (
            {'x': [out_of('a', peer(pod='b')), out_of('b', peer('y')), out_of('c', peer('yz', 'a'))]},
            lambda s, d, p: d in {'xa': 'xb', 'xb': 'ya yb yc', 'xc': 'ya za'}.get(s, d),
        ),
        'ingress ports': (
            {'x': [into('a', ports=[{'port': 81}, {'port': 79}]), into('b', ports=[{'port': 'tcp-80'}]),
                   into('c', ports=[{'protocol': 'UDP'}])],
             'y': [into('a', ports=[{'port': 70, 'endPort': 80}]), into('b', ports=[{'port': 'udp-80'}]),
                   into('c', ports=[{'port': 80, 'protocol': 'SCTP'}])]},
            lambda s, d, p: p in {
                'xa': [(81, 'TCP')], 'xb': [(80, 'TCP')], 'xc': [(80, 'UDP'), (81, 'UDP')], 'ya': [(80, 'TCP')],
                'yb': [], 'yc': [],
            }.get(d, PORTS),
        ),
        'egress ports': (
            {'x': [out_of('a', ports=[{'port': 'udp-80', 'protocol': 'UDP'}]),
                   out_of('b', peer('y'), ports=[{'port': 'tcp-80'}]),
                   out_of('c', ports=[{'port': 81, 'endPort': 9000}])]},
            lambda s, d, p: {
                'xa': p == (80, 'UDP'), 'xb': p == (80, 'TCP') and d[0] == 'y', 'xc': p == (81, 'TCP'),
            }.get(s, True),
        ),
        'ip blocks': (
            {'x': [into('a', all_but('yb')), out_of('b', all_but('zc')),
                   into('c', all_but('za'), {'ipBlock': {'cidr': f'{ip["za"]}/32'}})]},
            lambda s, d, p: (s, d) not in {('yb', 'xa'), ('xb', 'zc')},
        ),
        'policies add up, and both ends must agree': (
            {'x': [DENY_ALL, into('a'), out_of('b', peer('y')), out_of('b', peer('z'))], 'y': [into('a', peer('z'))]},
            lambda s, d, p: (s[0] != 'x' or (s == 'xb' and d[0] != 'x')) and d not in {'xb', 'xc'}
            and (d != 'ya' or s[0] == 'z'),
        ),
    }  # fmt: skip


async def settled(mismatches):
    """Wait until there are no mismatches, since changes take a moment. mismatches: called with the attempt's number."""
    deadline = time.monotonic() + WITHIN_S
    for attempt in itertools.count(1):
        if not (wrong := await mismatches(attempt)):
            return
        assert time.monotonic() < deadline, wrong
        await asyncio.sleep(0.05)


class Model:
    def __init__(self, spaces, sockets):
        self.spaces, self.sockets, self.client = spaces, sockets, spaces['x'].client
        self.ip, self.ways, self.policies = {}, {}, []

    async def start(self, name, *more_ports):
        space, pod = self.spaces[name[0]], name[1]
        ports = [{'name': f'{proto.lower()}-{port}', 'containerPort': port, 'protocol': proto} for port, proto in PORTS]
        container = {
            'ports': [*ports, *more_ports], 'volumeMounts': [{'name': 'v', 'mountPath': '/v'}],
            'readinessProbe': {'tcpSocket': {'port': 81}, 'periodSeconds': 1, 'timeoutSeconds': 10},
        }  # fmt: skip
        await space.create(
            pod, 'python3', '-c', Path(prober.__file__).read_text(), f'/v/{name}', image='small-python',
            container=container, volumes=[{'name': 'v', 'hostPath': {'path': self.sockets}}],
            nodeName=f'node-{NAMES.index(name) % 2 + 1}',
        )  # fmt: skip
        kernel, agent = await self.expose(name, pod), await self.expose(name, f'{pod}2', sessionAffinity='ClientIP')
        ip = self.ip[name] = (await space.ready(pod))['status']['podIP']
        self.ways[name] = {(ip, *port): port for port in PORTS} | {
            (service['spec']['clusterIP'], 90, protocol): (80, protocol)
            for service, protocol in ((kernel, 'TCP'), (agent, 'TCP'), (agent, 'UDP'))
        }

    async def expose(self, name, service, **spec):
        ports = [{'name': p.lower(), 'port': 90, 'targetPort': 80, 'protocol': p} for p in ('TCP', 'UDP')]
        spec |= {'selector': {'name': name[1]}, 'ports': ports}
        return await self.spaces[name[0]].make(SERVICES, service, spec=spec)

    async def apply(self, **policies):
        """Replace all NetworkPolicies by these, and wait until they are in force."""
        for meta in self.policies:
            await self.client.delete(NETWORKPOLICIES, meta['name'], meta['namespace'])
        self.policies = [
            (await self.spaces[space].make(NETWORKPOLICIES, f'p{n}', spec=spec))['metadata']
            for space, specs in policies.items() for n, spec in enumerate(specs)
        ]  # fmt: skip
        await caught_up(self.client)

    async def ask(self, source, probes, attempt):
        reader, writer = await asyncio.open_unix_connection(f'{self.sockets}/{source}')
        with contextlib.closing(writer):
            writer.write(json.dumps([probes, attempt]).encode())
            writer.write_eof()
            return json.loads(await reader.read())

    async def expect(self, title, reaches, *, ways=None):
        """Check the truth table. ways: how many of the ways to each pod to try. A pod always reaches itself."""

        async def row(s, attempt):
            cells = [
                (d, target, s == d or reaches(s, d, port))
                for d in self.ip if s != d or ways is None for target, port in [*self.ways[d].items()][:ways]
            ]  # fmt: skip
            answers = await self.ask(s, [cell[1:] for cell in cells], attempt)
            return [
                f'{title}: {s} to {d} at {target}: {seen or "no answer"}'
                for (d, target, allowed), seen in zip(cells, answers, strict=True)
                if (not seen if s == d else seen != (self.ip[s] if allowed else ''))
            ]

        async def table(attempt):
            rows = await asyncio.gather(*(row(s, attempt) for s in self.ip))
            return '\n'.join(line for lines in rows for line in lines[:3])

        await settled(table)

    async def sees(self, source, wanted):
        """Check which client address each target's server sees. source: a pod, or None for the machine."""

        async def wrong(attempt):
            probes = [*wanted.items()]
            found = await (self.ask(source, probes, attempt) if source else prober.probe_all(probes, attempt))
            return {*zip(wanted, found, strict=True)} - wanted.items()

        await settled(wrong)


@contextlib.asynccontextmanager
async def open_model(machine, registry):
    async with contextlib.AsyncExitStack() as stack:
        spaces = {n: Pods(await stack.enter_async_context(open_world(machine)), machine, registry) for n in 'xyz'}
        for name, space in spaces.items():
            await space.client.patch(NAMESPACES, space.namespace, {'metadata': {'labels': {'name': name}}})
        yield Model(spaces, spaces['x'].host_path())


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
    x, (friend, stranger, outsider) = model.spaces['x'], ('127.9.0.1', '127.9.0.2', '127.10.0.1')
    await asyncio.gather(model.start('xa', {'containerPort': 80, 'hostPort': 18091}), model.start('xb'))
    service = await model.expose(
        'xa', 'lb', type='LoadBalancer', externalTrafficPolicy='Local',
        loadBalancerSourceRanges=['127.0.0.1/32', '127.9.0.0/16', '127.64.0.0/11', CLUSTER_CIDR],
    )  # fmt: skip
    await caught_up(x.client)
    [entry] = entries_of(await x.client.get(SERVICES, 'lb', x.namespace))
    balancer, node = (entry['ip'], served_port(entry, 90)), (await x.ready('a'))['status']['hostIP']
    if 'ip_unprivileged_port_start' in machine.printed:
        assert f'{entry["ip"]}:20090' in x.kubectl('get', 'service', 'lb')
    node_port, outside = service['spec']['ports'][0]['nodePort'], machine_address(await x.client.get(NODES, 'node-1'))
    doors = [(*balancer, 'TCP'), (*balancer, 'UDP'), (node, node_port, 'TCP'), (node, 18091, 'TCP')]
    of_machine = [*doors[:2], (outside, node_port, 'TCP')] if machine.is_private else doors
    local = node if machine.is_private else GATEWAY
    everybody = {
        (*d, c): local if machine.is_private else c or local for d in of_machine for c in (friend, stranger, '')
    }
    await model.sees(None, everybody | {(*doors[0], outsider): ''})
    await model.sees('xb', dict.fromkeys([*doors, (entry['ip'], 90)], model.ip['xb']))

    reader, writer = await asyncio.open_connection(*balancer)
    with contextlib.closing(writer):
        await reader.readexactly(len(local))
        await model.apply(x=[into('a', {'ipBlock': {'cidr': '127.9.0.0/16', 'except': [f'{stranger}/32']}})])
        only_friend = {target: seen if target[-1] == friend else '' for target, seen in everybody.items()}
        await model.sees(None, only_friend)
        await model.sees('xb', dict.fromkeys(doors, ''))
        writer.write(b'open')
        assert await reader.readexactly(4) == b'open', 'established connections stay'

    for agent in ('node-1', 'node-2'):
        machine.kill(agent)
    await model.sees(None, only_friend)
