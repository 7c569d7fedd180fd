"""Two machines with kernel routes and one without root: each pod reaches the others by every path, and the ingress."""

import json
import socket
import sys
import tempfile
from pathlib import Path

import pytest

from kcore.contracts.balancer import entries_of, served_port
from kcore.contracts.ingress import PROXY_SERVICE_LABELS
from kcore.contracts.machines import NETWORK_ANNOTATION
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support.clusters import LOOPBACK, PRIVATE
from tests.support.containers import prober
from tests.support.containers.fixtures import ORDINARY
from tests.support.containers.policies import settled
from tests.support.knode.network.mesh.probes import PROTOCOLS, ask

pytestmark = [pytest.mark.timeout(400), pytest.mark.needs('lab')]
DEFAULT = '/api/v1/namespaces/default'
INGRESSES = '/apis/networking.k8s.io/v1/namespaces/default/ingresses'
INGRESS_SERVICE = '/api/v1/namespaces/kube-system/services/kubeling-ingress'
PODS = {'a': ('km1', 'own'), 'b': ('km2', 'own'), 'c': ('km3', 'own'), 'shared': ('km2', 'host')}
CLUSTERS = [(True, 'vxlan'), (False, 'routes'), (True, 'carrier')]
GET = 'GET / HTTP/1.1\r\nHost: front\r\n\r\n'


def create(api, name, sockets, *, private):
    """Create a pod and return the addresses of its two Services: one for the kernel's rules, and one for the relay."""
    node, network = PODS[name]
    program = Path(prober.__file__).read_text().replace("'0.0.0.0'", "'$(POD_IP)'")
    container = {
        'name': 'c',
        'image': f'host:{sys.executable}',
        'args': ['-c', program, f'{sockets}/{name}'],
        'env': [{'name': 'POD_IP', 'valueFrom': {'fieldRef': {'fieldPath': 'status.podIP'}}}],
    }
    meta = {'name': name, 'labels': {'name': name}, 'annotations': {} if private else {'kubeling.dev/network': network}}
    pod = {'nodeName': node, 'containers': [container], 'hostNetwork': private and network == 'host'}
    api.call('POST', f'{DEFAULT}/pods', body={'metadata': meta, 'spec': pod})
    spec = {'selector': {'name': name}, 'ports': [{'name': p.lower(), 'port': 80, 'protocol': p} for p in PROTOCOLS]}
    services = [
        {'metadata': {'generateName': name}, 'spec': spec | {'sessionAffinity': a}} for a in ('None', 'ClientIP')
    ]
    return [api.call('POST', f'{DEFAULT}/services', body=service)['spec']['clusterIP'] for service in services]


def addresses_of(api, path):
    """The ClusterIP and the load balancer's entry, once the Service has one."""
    [entry] = until('an address', lambda: entries_of(api.get(path)))
    return api.get(path)['spec']['clusterIP'], entry


async def check_ingress(api, sockets, ip):
    """Check that the Ingress redirects its clients, and denies pod b and the server's localhost."""
    notes = {'permanent-redirect': 'http://moved.test', 'denylist-source-range': f'{ip["b"]}/32,127.0.0.1/32'}
    meta = {'name': 'front', 'annotations': {f'nginx.ingress.kubernetes.io/{k}': v for k, v in notes.items()}}
    rule = {'path': '/', 'pathType': 'Prefix', 'backend': {'service': {'name': 'none', 'port': {'number': 80}}}}
    api.call('POST', INGRESSES, body={'metadata': meta, 'spec': {'rules': [{'http': {'paths': [rule]}}]}})
    until('the ingress', lambda: entries_of(api.get(f'{INGRESSES}/front')))
    cluster_ip, entry = addresses_of(api, INGRESS_SERVICE)

    async def mismatches(attempt):
        wrong = []
        for name, (_, network) in PODS.items():
            ports = [served_port(entry, 80), *([80] if network == 'own' else [])]
            probes = [((to, port, 'TCP', '', GET), True) for to in (cluster_ip, entry['ip']) for port in ports]
            seen = [answer[:12] for answer in ask(f'{sockets}/{name}', probes, attempt)]
            if set(seen) != {'HTTP/1.1 403' if name == 'b' else 'HTTP/1.1 301'}:
                wrong.append((name, seen))
        return wrong

    await settled(mismatches)


async def check_ingress_reaches_other_machines(api, pod):
    """Check the backends behind a kernel route and behind the carrier. pod: the socket of a client."""
    rules = []
    for node in ('km2', 'km3'):
        meta = {'name': node, 'labels': {'name': node}}
        container = {'name': 'c', 'image': 'py://knode.images.hello:main'}
        for kind, spec in (
            ('pods', {'nodeName': node, 'containers': [container]}),
            ('services', {'selector': meta['labels'], 'ports': [{'port': 8080}]}),
        ):
            api.call('POST', f'{DEFAULT}/{kind}', body={'metadata': meta, 'spec': spec})
        path = {'path': '/', 'pathType': 'Prefix', 'backend': {'service': {'name': node, 'port': {'number': 8080}}}}
        rules.append({'host': node, 'http': {'paths': [path]}})
    api.call('POST', INGRESSES, body={'metadata': {'name': 'far'}, 'spec': {'rules': rules}})
    cluster_ip, _ = addresses_of(api, INGRESS_SERVICE)

    async def mismatches(attempt):
        probes = [((cluster_ip, 80, 'TCP', '', GET.replace('front', rule['host'])), True) for rule in rules]
        return [answer for answer in ask(pod, probes, attempt) if not answer.startswith('HTTP/1.1 200')]

    await settled(mismatches)


def check_label_opens_no_port(api, server, agent, *, private):
    """Check that labelling a Service opens no port. Its source ranges keep the ingress from deleting it as unused."""
    spec = {'type': 'LoadBalancer', 'ports': [{'port': 7000}], 'loadBalancerSourceRanges': ['127.0.0.0/8']}
    api.call(
        'POST',
        f'{DEFAULT}/services',
        body={'metadata': {'name': 'forged', 'labels': PROXY_SERVICE_LABELS}, 'spec': spec},
    )
    cluster_ip, entry = addresses_of(api, f'{DEFAULT}/services/forged')

    def is_reset():
        with agent.network():
            try:
                with socket.create_connection((entry['ip'] if private else cluster_ip, 7000), timeout=20) as sock:
                    sock.recv(1)
            except ConnectionError as e:
                return isinstance(e, ConnectionResetError)
        return False

    # A program that shares its port is neither kept from it by the agent nor noticed by the controller.
    with server.network(), socket.create_server(('', 7000), reuse_port=True) as program:
        until('a reset by the agent', is_reset)
        program.setblocking(False)
        with pytest.raises(BlockingIOError):
            program.accept()


def check_tenant_gets_nothing_of_the_machine(api, server, pod, agent):
    """Check that a tenant reaches nothing of the machine. pod: the socket of a pod that runs on the agent."""
    spec = {'selector': {'name': 'c'}, 'externalIPs': [server.address], 'ports': [{'port': 10251, 'targetPort': 80}]}
    api.call('POST', f'{DEFAULT}/services', body={'metadata': {'name': 'thief'}, 'spec': spec})
    until('the refusal', lambda: 'a component of the cluster has this port' in str(api.get(f'{DEFAULT}/events')))
    with agent.network(), socket.create_server(('', 7001)) as program:
        ask(pod, [(('127.191.0.1', 7001), False)], 1)
        program.settimeout(20)
        connection, (client, _) = program.accept()
        connection.close()
        assert client == agent.address


def file_of(machine, path):
    [found] = [file for folder in ('.kubeling', '.kubeling-agent') for file in machine.data(folder).glob(path)]
    return found


def pid_of(machine, component):
    """A component's pid in the machine's own process namespace."""
    return str(json.loads(file_of(machine, f'run/{component}.pid').read_text())['pid'])


def restart_agents_without_the_api(*machines):
    """Restart the node agents while the API is down. The first machine is the server."""
    for machine in machines:
        saved = file_of(machine, 'node-1/services.json')
        until('the saved Services', lambda saved=saved: 'thief' in saved.read_text())
    machines[0].run('sh', '-c', 'kill -STOP "$1"', 'sh', pid_of(machines[0], 'api-1'))
    for machine in machines:
        machine.run('sh', '-c', 'kill -KILL "$1"', 'sh', pid_of(machine, 'node-1'))
    for machine in machines:
        log = file_of(machine, 'logs/node-1.log')
        until('the new agent', lambda log=log: 'as they were last saved' in log.read_text())


@pytest.mark.parametrize(('private', 'network'), CLUSTERS)
@pytest.mark.repetition('private', 'network')
async def test_servers_see_their_clients_and_policies_hold_across_machines(tmp_path, private, network):
    with Lab(tmp_path) as lab, tempfile.TemporaryDirectory() as sockets:
        cluster = LabCluster(lab)
        km1, km2 = cluster.form(1, 1, '--network', network, *(PRIVATE if private else LOOPBACK))
        km3 = lab.machine()
        cluster.start(
            km3, *ORDINARY, 'kctl', 'agent', '--server=https://km1:6443', f'--token={cluster.tokens["agent"]}'
        )
        cluster.ready(km3)
        with cluster.api(km1) as api:
            services = {name: create(api, name, sockets, private=private) for name in PODS}
            until('the pods', lambda: all(Path(sockets, name).exists() for name in PODS))
            ip = {
                n: until('an address', lambda n=n: api.get(f'{DEFAULT}/pods/{n}')['status'].get('podIP')) for n in PODS
            }
            denied = set()

            async def mismatches(attempt):
                wrong = []
                for source in PODS:
                    probes = [
                        ((address, 80, protocol, ip[source]), '' if (source, name) in denied else ip[source])
                        for name in PODS.keys() - {source}
                        for address in (ip[name], *services[name])
                        for protocol in PROTOCOLS
                    ]
                    seen = ask(f'{sockets}/{source}', probes, attempt)
                    wrong += [(probe, got) for (probe, wanted), got in zip(probes, seen, strict=True) if got != wanted]
                return wrong

            await settled(mismatches)
            modes = [node['metadata']['annotations'][NETWORK_ANNOTATION] for node in api.get('/api/v1/nodes')['items']]
            assert modes == [network, network, 'carrier']
            await check_ingress(api, sockets, ip)
            await check_ingress_reaches_other_machines(api, f'{sockets}/a')
            check_label_opens_no_port(api, km1, km3, private=private)

            def named(name):
                return {'podSelector': {'matchLabels': {'name': name}}}

            policy = {**named('a'), 'ingress': [{'from': [named('b')]}], 'egress': [{'to': [named('c')]}]}
            path = '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies'
            api.call('POST', path, body={'metadata': {'name': 'a'}, 'spec': policy})
            denied |= {('c', 'a'), ('shared', 'a'), ('a', 'b'), ('a', 'shared')}
            await settled(mismatches)
            check_tenant_gets_nothing_of_the_machine(api, km1, f'{sockets}/c', km3)
        restart_agents_without_the_api(km1, km2, km3)
        await settled(mismatches)
