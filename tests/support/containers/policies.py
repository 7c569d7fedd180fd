"""Truth tables of NetworkPolicies, and pods that probe each other."""

import asyncio
import contextlib
import itertools
import json
import time
from pathlib import Path

from kclient.catchup import caught_up
from kcore.meta.gvk import NAMESPACES, NETWORKPOLICIES, SERVICES
from tests.support.conformance.pods import WITHIN_S, open_world
from tests.support.containers import prober
from tests.support.containers.fixtures import Pods

NAMES = [space + pod for space in 'xyz' for pod in 'abc']
PORTS = [(port, protocol) for port in (80, 81) for protocol in ('TCP', 'UDP')]
DENY_ALL = {'policyTypes': ['Ingress', 'Egress']}
TABLE_PATIENCE = 5
"""A table waits this many times as long as a single probe, because a pod does not answer while it dials its own row."""


def peer(space=None, pod=None):
    """A NetworkPolicy peer. Each letter selects one namespace or pod, and an empty string selects all."""
    selectors = {'namespaceSelector': space, 'podSelector': pod}
    return {
        field: {'matchExpressions': [{'key': 'name', 'operator': 'In', 'values': [*names]}]} if names else {}
        for field, names in selectors.items()
        if names is not None
    }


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
            {'x': [{}], 'y': [{'policyTypes': ['Egress']}]},
            lambda s, d, p: d[0] != 'x' and s[0] != 'y',
        ),
        'ingress selectors': (
            {
                'x': [into('a', peer(pod='b')), into('b', peer('y')), into('c', peer('yz', 'a'))],
                'y': [into('a', peer('z'), peer(pod='b')), into('b', peer('', 'c')), into('c', peer('q'))],
            },
            lambda s, d, p: (
                s
                in {
                    'xa': 'xb',
                    'xb': 'ya yb yc',
                    'xc': 'ya za',
                    'ya': 'za zb zc yb',
                    'yb': 'xc yc zc',
                    'yc': '',
                }.get(d, s)
            ),
        ),
        'egress selectors': (
            {'x': [out_of('a', peer(pod='b')), out_of('b', peer('y')), out_of('c', peer('yz', 'a'))]},
            lambda s, d, p: d in {'xa': 'xb', 'xb': 'ya yb yc', 'xc': 'ya za'}.get(s, d),
        ),
        'ingress ports': (
            {
                'x': [
                    into('a', ports=[{'port': 81}, {'port': 79}]),
                    into('b', ports=[{'port': 'tcp-80'}]),
                    into('c', ports=[{'protocol': 'UDP'}]),
                ],
                'y': [
                    into('a', ports=[{'port': 70, 'endPort': 80}]),
                    into('b', ports=[{'port': 'udp-80'}]),
                    into('c', ports=[{'port': 80, 'protocol': 'SCTP'}]),
                ],
            },
            lambda s, d, p: (
                p
                in {
                    'xa': [(81, 'TCP')],
                    'xb': [(80, 'TCP')],
                    'xc': [(80, 'UDP'), (81, 'UDP')],
                    'ya': [(80, 'TCP')],
                    'yb': [],
                    'yc': [],
                }.get(d, PORTS)
            ),
        ),
        'egress ports': (
            {
                'x': [
                    out_of('a', ports=[{'port': 'udp-80', 'protocol': 'UDP'}]),
                    out_of('b', peer('y'), ports=[{'port': 'tcp-80'}]),
                    out_of('c', ports=[{'port': 81, 'endPort': 9000}]),
                ]
            },
            lambda s, d, p: {
                'xa': p == (80, 'UDP'),
                'xb': p == (80, 'TCP') and d[0] == 'y',
                'xc': p == (81, 'TCP'),
            }.get(s, True),
        ),
        'ip blocks': (
            {
                'x': [
                    into('a', all_but('yb')),
                    out_of('b', all_but('zc')),
                    into('c', all_but('za'), {'ipBlock': {'cidr': f'{ip["za"]}/32'}}),
                ]
            },
            lambda s, d, p: (s, d) not in {('yb', 'xa'), ('xb', 'zc')},
        ),
        'policies add up, and both ends must agree': (
            {'x': [DENY_ALL, into('a'), out_of('b', peer('y')), out_of('b', peer('z'))], 'y': [into('a', peer('z'))]},
            lambda s, d, p: (
                (s[0] != 'x' or (s == 'xb' and d[0] != 'x')) and d not in {'xb', 'xc'} and (d != 'ya' or s[0] == 'z')
            ),
        ),
    }


async def settled(mismatches):
    """Wait until there are no mismatches, since changes take a moment. mismatches: called with the attempt's number."""
    deadline = time.monotonic() + WITHIN_S
    for attempt in itertools.count(1):
        wrong = await mismatches(attempt)
        if not wrong:
            return
        assert time.monotonic() < deadline, wrong
        await asyncio.sleep(0.05)


class Model:
    def __init__(self, spaces, sockets):
        self.spaces = spaces
        self.sockets = sockets
        self.client = spaces['x'].client
        self.ip = {}
        self.ways = {}
        self.policies = []

    async def start(self, name, *more_ports):
        space = self.spaces[name[0]]
        pod = name[1]
        ports = [{'name': f'{proto.lower()}-{port}', 'containerPort': port, 'protocol': proto} for port, proto in PORTS]
        container = {
            'ports': [*ports, *more_ports],
            'volumeMounts': [{'name': 'v', 'mountPath': '/v'}],
            'readinessProbe': {'tcpSocket': {'port': 81}, 'periodSeconds': 1, 'timeoutSeconds': 10},
        }
        await space.create(
            pod,
            'python3',
            *('-c', Path(prober.__file__).read_text()),
            f'/v/{name}',
            image='small-python',
            container=container,
            volumes=[{'name': 'v', 'hostPath': {'path': self.sockets}}],
            nodeName=f'node-{NAMES.index(name) % 2 + 1}',
        )
        kernel = await self.expose(name, pod)
        agent = await self.expose(name, f'{pod}2', sessionAffinity='ClientIP')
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
            for space, specs in policies.items()
            for n, spec in enumerate(specs)
        ]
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
                for d in self.ip
                if s != d or ways is None
                for target, port in [*self.ways[d].items()][:ways]
            ]
            answers = await self.ask(s, [cell[1:] for cell in cells], attempt * TABLE_PATIENCE)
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
