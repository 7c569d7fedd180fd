"""Pods get the answers of the machine's resolver, also if that is on loopback or has an address of the usual ranges.

The machine is a network and mount namespace of this test.
"""

import contextlib
import subprocess
import sys

import pytest
import yaml

from kcore.contracts.capabilities import TRACED_ROW_START
from tests.support.clusters import LocalCluster
from tests.support.containers.fixtures import ORDINARY
from tests.support.containers.refusals import AS_UBUNTU
from tests.support.knode.network.two_hosts import FAR, two_hosts

pytestmark = pytest.mark.needs('userns', 'busybox')

RESOLVER = r"""
import socket, socketserver, sys, threading
def answer(query):
    question = query[12 : query.index(0, 12) + 5]
    if not question.startswith(b'\7printer\3lan\0'):
        return query[:2] + b'\x81\x83\0\1\0\0\0\0\0\0' + question
    record = b'\xc0\x0c\0\1\0\1\0\0\0\5\0\4' + socket.inet_aton('192.0.2.7')
    return query[:2] + b'\x81\x80\0\1\0\1\0\0\0\0' + question + record
def over_udp(request, client, server):
    request[1].sendto(answer(request[0]), client)
def over_tcp(sock, client, server):
    with sock.makefile('rb') as stream:
        found = answer(stream.read(int.from_bytes(stream.read(2))))
    sock.sendall(len(found).to_bytes(2) + found)
threading.Thread(target=socketserver.UDPServer((sys.argv[1], 53), over_udp).serve_forever).start()
server = socketserver.TCPServer((sys.argv[1], 53), over_tcp)
print(flush=True)
server.serve_forever()
"""
LOOKUPS = """
until getent ahostsv4 printer.lan. >/dev/null; do sleep 0.1; done
for name in printer.lan kubernetes.default.svc.cluster.local; do
    for options in '' use-vc; do RES_OPTIONS=$options getent ahostsv4 $name. >/dev/null; printf '%s ' $?; done
done
"""
POLICIES = {
    'default': {'dnsPolicy': 'Default'},
    'host': {'hostNetwork': True},
    'host-first': {'hostNetwork': True, 'dnsPolicy': 'ClusterFirstWithHostNet'},
    'first': {},
}
ONLY_MACHINE = '0 0 2 2 '
BOTH = '0 0 0 0 '
OUTER_DNS = '10.96.0.10'
SANDBOXES = pytest.mark.parametrize('sandbox', [(), AS_UBUNTU], ids=['namespaces', 'traced'])


@contextlib.contextmanager
def _resolver(host, address):
    with subprocess.Popen([*host, sys.executable, '-c', RESOLVER, address], stdout=subprocess.PIPE) as resolver:
        try:
            assert resolver.stdout.readline()
            yield
        finally:
            resolver.kill()


@contextlib.contextmanager
def _cluster(tmp_path, port_base, *, machine, resolver, sandbox, options):
    """A running cluster on a machine whose only name server is `resolver`."""
    settings = tmp_path / 'resolv.conf'
    settings.write_text(f'nameserver {resolver}\n')
    with_settings = 'unshare', '--mount', 'sh', '-c', 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(settings)
    cluster = LocalCluster(tmp_path / 'cluster', port_base)
    cluster.prefix = (*machine, *with_settings, *ORDINARY, *sandbox)
    try:
        printed = cluster.up('--stores', '1', '--nodes', '1', *options).stderr
        assert (TRACED_ROW_START in printed) == bool(sandbox)
        yield cluster
    finally:
        cluster.down()


def _lookups(cluster, name, spec):
    """The exit codes of looking up a name of the machine and one of the cluster, each by UDP and by TCP."""
    container = {'name': 'c', 'image': 'host:/bin/sh', 'args': ['-c', LOOKUPS]}
    metadata = {'name': name, 'annotations': {'kubeling.dev/network': 'own'}}
    spec = spec | {'restartPolicy': 'Never', 'containers': [container]}
    manifest = cluster.data.with_name('pod.yaml')
    manifest.write_text(yaml.safe_dump({'apiVersion': 'v1', 'kind': 'Pod', 'metadata': metadata, 'spec': spec}))
    cluster.kctl('apply', '-f', str(manifest))
    cluster.kctl('wait', f'pod/{name}', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=90s')
    return cluster.kctl('logs', name).stdout


@pytest.mark.parametrize('network', ['private', 'loopback'])
@SANDBOXES
def test_only_the_policies_of_cluster_dns_resolve_a_service(tmp_path, port_bases, network, sandbox):
    with two_hosts() as (machine, _), _resolver(machine, '127.0.0.53'):
        where = {'machine': machine, 'resolver': '127.0.0.53', 'sandbox': sandbox}
        with _cluster(tmp_path, next(port_bases), options=('--pod-network', network), **where) as cluster:
            found = {name: _lookups(cluster, name, spec) for name, spec in POLICIES.items()}
    on_node = BOTH if network == 'private' else ONLY_MACHINE  # on the machine, an ordinary user lacks port 53
    assert found == {'default': ONLY_MACHINE, 'host': ONLY_MACHINE, 'host-first': on_node, 'first': BOTH}


@pytest.mark.parametrize(
    ('options', 'expected'),
    [((), ('172.28.0.0/24', '172.29.0.10')), (('--service-cidr', '10.96.0.0/16'), ('172.28.0.0/24', OUTER_DNS))],
    ids=['default ranges', 'a range that collides'],
)
@SANDBOXES
def test_pods_resolve_outside_names_in_a_ci_job_that_is_itself_a_pod(tmp_path, port_bases, sandbox, options, expected):
    with two_hosts() as (machine, far):
        for host, words in (
            (machine, 'address add 10.244.3.7/32 dev lo'),
            (machine, f'route add 10.0.0.0/8 via {FAR}'),
            (far, 'link set lo up'),
            (far, f'address add {OUTER_DNS}/32 dev lo'),
        ):
            subprocess.run([*host, 'busybox', 'ip', *words.split()], check=True)
        where = {'machine': machine, 'resolver': OUTER_DNS, 'sandbox': sandbox}
        with _resolver(far, OUTER_DNS), _cluster(tmp_path, next(port_bases), options=options, **where) as cluster:
            found = {name: _lookups(cluster, name, spec) for name, spec in POLICIES.items()}
            pods = cluster.kctl('get', 'node/node-1', '-o', 'jsonpath={.spec.podCIDR}').stdout
            dns = cluster.kctl(
                'get', '-n', 'kube-system', 'service/kube-dns', '-o', 'jsonpath={.spec.clusterIP}'
            ).stdout
    assert (pods.strip(), dns.strip()) == expected
    assert found == {'default': ONLY_MACHINE, 'host': ONLY_MACHINE, 'host-first': BOTH, 'first': BOTH}
