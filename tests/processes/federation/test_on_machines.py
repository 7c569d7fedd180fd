"""A hub and three members, each on its own machine and all with the same pod range."""

import json
import socket
import sys
import tempfile
from pathlib import Path

import dns.message
import dns.query
import pytest

from kcore.contracts.clusterset import prefix_of, with_prefix
from kubeling.cluster.settings.layout import DNS_PORT
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support.clusters import IS_PRIVATE, MODE
from tests.support.containers import prober
from tests.support.containers.policies import settled
from tests.support.federation.objects import export, policy, service, weighted
from tests.support.knode.network.mesh.probes import PROTOCOLS, ask
from tests.support.testing.objects import deployment, obj, pod_spec

pytestmark = [pytest.mark.timeout(500), pytest.mark.needs('lab')]
CORE = '/api/v1/namespaces/default'
FEDERATION = '/apis/federation.kubeling.dev/v1alpha1'


class Site:
    def __init__(self, lab):
        self.cluster = LabCluster(lab)
        self.machine = lab.machine()
        self.start()

    def start(self):
        self.cluster.start(self.machine, 'kctl', 'server', '--machine-programs=allow', *MODE)

    def kctl(self, *words, **options):
        return self.cluster.kctl(self.machine, *words, **options)

    def apply(self, *objects):
        self.kctl('apply', '-f', '-', input='\n---\n'.join(map(json.dumps, objects)))

    def get(self, path):
        with self.cluster.api(self.machine) as api:
            return api.get(path)

    def resolve(self, name):
        question = dns.message.make_query(f'{name}.default.svc.clusterset.local', 'A')
        with self.machine.network():
            answer = dns.query.tcp(question, self.machine.address, 30, DNS_PORT)
        return next((record.address for records in answer.answer for record in records), None)

    def refuses(self, address):
        inside = ('kctl', 'shell', '--') if IS_PRIVATE else ()
        code = f'import socket; print(socket.socket().connect_ex({address}) != 0)'
        return self.machine.run(*inside, sys.executable, '-c', code).stdout == 'True\n'


def shares(hub):
    copies = [
        c
        for b in hub.get(f'{FEDERATION}/resourcebindings')['items']
        for c in b.get('status', {}).get('aggregatedStatus', ())
    ]
    return {copy['clusterName']: copy.get('status', {}).get('readyReplicas') for copy in copies}


async def check_services(hub, sites, sockets):
    a = sites['a']
    ip = {}
    mapped = {}
    for name, site in sites.items():
        args = ['-c', Path(prober.__file__).read_text(), f'{sockets}/{name}']
        spec = pod_spec(f'host:{sys.executable}', {'args': args}, hostname='p', subdomain='each')
        site.apply(
            obj(
                'Pod', 'p', metadata={'labels': {'app': 'p'}, 'annotations': {'kubeling.dev/network': 'own'}}, spec=spec
            )
        )
    spec = {'selector': {'app': 'p'}, 'ports': [{'name': p.lower(), 'port': 80, 'protocol': p} for p in PROTOCOLS]}
    a.apply(service('any', **spec), service('each', clusterIP='None', **spec), export('any'), export('each'))
    for name, site in sites.items():
        until('the pod', Path(sockets, name).exists)
        ip[name] = until('its address', lambda site=site: site.get(f'{CORE}/pods/p')['status'].get('podIP'))
        mapped[name] = prefix_of(hub.get(f'{FEDERATION}/memberclusters/{name}')['status']['mappedCIDR'])
    assert len({*ip.values()}) == 1, 'a wrong pod could answer'
    targets = {
        name: [until(label, lambda s=sites[name], label=label: s.resolve(label)) for label in ('any', 'p.a.each')]
        for name in 'bc'
    }
    admitted = 'bc'

    async def mismatches(attempt):
        wrong = []
        for name, addresses in targets.items():
            source = ip['a'].rpartition('.')[0] + '.1' if IS_PRIVATE else with_prefix(ip[name], mapped[name])
            client = source if name in admitted else ''
            probes = [((address, 80, protocol), client) for address in addresses for protocol in PROTOCOLS]
            unexported = (addresses[1], 81), (with_prefix(ip[name], mapped['b']), 80)
            probes += [((*server, protocol), '') for server in unexported for protocol in PROTOCOLS]
            seen = ask(f'{sockets}/{name}', probes, attempt)
            wrong += [(name, probe, got) for (probe, wanted), got in zip(probes, seen, strict=True) if got != wanted]
        return wrong

    await settled(mismatches)
    for address in () if IS_PRIVATE else targets['b']:
        with sites['b'].machine.network(), socket.create_connection((address, 80), 30) as sock:
            assert sock.recv(100).decode() == '169.254.1.1', 'a program of another machine is not localhost'
    peers = [{'namespaceSelector': {}}, {'ipBlock': {'cidr': f'{mapped["c"]}0.0/16'}}]
    a.apply(obj('NetworkPolicy', 'p', 'networking.k8s.io/v1', spec={'podSelector': {}, 'ingress': [{'from': peers}]}))
    admitted = 'c'
    await settled(mismatches)


async def test_services_answer_across_clusters_and_a_killed_member_is_replaced(tmp_path):
    with Lab(tmp_path) as lab, tempfile.TemporaryDirectory() as sockets:
        hub = Site(lab)
        sites = {name: Site(lab) for name in 'abc'}
        hub.cluster.ready(hub.machine)
        for name, site in sites.items():
            site.cluster.ready(site.machine)
            file = site.machine.home / '.kubeling/kubeconfig'
            hub.kctl('federation', 'join', 'kubeling', f'--name={name}', f'--member-kubeconfig={file}', '--timeout=2m')
        await check_services(hub, sites, sockets)

        quick = {'clusterTolerations': [{'operator': 'Exists', 'tolerationSeconds': 0}]}
        hub.apply(policy(placement=weighted(a=3, b=2, c=1) | quick), deployment(6, pod_spec('pause')))
        until('the split', lambda: shares(hub) == {'a': 3, 'b': 2, 'c': 1})
        a = sites['a']
        a.machine.kill()
        until('the failover', lambda: shares(hub) == {'b': 4, 'c': 2})
        rows = [line.split() for line in hub.kctl('federation', 'status').splitlines()]
        assert rows[1][:2] == ['a', 'NotReady']
        assert ['default', 'deployment/web', 'b', '4/4', 'Healthy'] in rows
        a.machine.boot()
        a.start()
        until('the return', lambda: shares(hub) == {'a': 3, 'b': 2, 'c': 1})
        probe = [((sites['c'].resolve('any'), 80), True)]
        until('the Service', lambda: all(ask(f'{sockets}/c', probe, 5)))

        own = a.resolve('any'), 80
        assert not a.refuses(own)
        hub.machine.kill()
        a.kctl('label', 'pod/p', 'app=private', '--overwrite')
        until('the refusal', lambda: not any(ask(f'{sockets}/c', probe, 5)))
        until('the refusal in its own cluster', lambda: a.refuses(own))
