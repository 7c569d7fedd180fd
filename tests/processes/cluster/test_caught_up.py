"""`kctl caught-up` on real processes: two API servers, a standby manager, and ingress proxies that start on demand."""

from contextlib import closing
from http.client import HTTPConnection

import dns.message
import dns.query
import pytest

from kcore.contracts.balancer import entries_of, served_port
from kcore.contracts.clusterdns import ADDRESS_ANNOTATION
from kcore.ip import split_address
from kubeling.testing import Cluster, CommandFailed, LocalCluster
from tests.lab.localcluster import OFFLINE_NODE
from tests.support.clusters import LOOPBACK

POD = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: c
    image: agnhost
    args: [netexec, --http-port=8080]
    readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
"""
ROUTES = """
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 8080}}}}
"""
DELAY = """
apiVersion: testing.kubeling.dev/v1
kind: FaultRule
metadata: {name: late}
spec: {match: {resources: [services], user: 'system:node:node-1'}, watch: delay, delay: 1h}
"""


def host_name(address: str, port: int) -> str:
    with closing(HTTPConnection(address, port, timeout=30)) as connection:
        connection.request('GET', '/hostname')
        return connection.getresponse().read().decode()


def addresses(name_server: str) -> list[str]:
    host, port = split_address(name_server)
    answer = dns.query.udp(dns.message.make_query('web.default.svc.cluster.local', 'A'), host, 30, port)
    return [record.address for records in answer.answer for record in records]


def test_the_first_request_after_the_wait_passes_dns_proxy_and_ingress(new_cluster):
    cluster = new_cluster()
    cluster.up('--nodes', '1', '--stores', '1', '--api-processes', '2', *LOOPBACK)
    public = LocalCluster(cluster.data)
    cluster.kctl('apply', '-f', '-', stdin=f'{POD}---{DELAY}')
    cluster.kctl('wait', '--for=condition=Ready', 'pod/web', 'faultrule/late', '--timeout=60s')
    public.caught_up()
    name_server = cluster.get('node', 'node-1')['metadata']['annotations'][ADDRESS_ANNOTATION]

    cluster.kctl('apply', '-f', '-', stdin=ROUTES)
    with pytest.raises(CommandFailed, match='node/node-1: '):
        public.caught_up(within='3s')
    assert addresses(name_server) == []

    cluster_ip = cluster.get('service', 'web')['spec']['clusterIP']
    cluster.kctl('delete', 'faultrule/late')
    assert cluster.kctl('caught-up').stdout == 'the cluster has caught up\n'
    assert addresses(name_server) == [cluster_ip]
    assert host_name(cluster_ip, 8080) == 'web'
    [entry] = entries_of(cluster.get('ingress', 'web'))
    assert host_name(entry['ip'], served_port(entry, 80)) == 'web'


async def test_a_test_cluster_waits_for_the_proxy_of_its_real_agent():
    async with Cluster(pods='process', nodes=1, pod_network='loopback', settings={'node': OFFLINE_NODE}) as cluster:
        await cluster.apply(POD)
        await cluster.eventually('pod/web', 'Ready')
        cluster.faults.add(watch='delay', delay='1s', resource='endpointslices', user='system:node:node-1')
        await cluster.apply(ROUTES)
        await cluster.caught_up()
        assert host_name((await cluster.get('service/web'))['spec']['clusterIP'], 8080) == 'web'
