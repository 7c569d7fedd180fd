"""The ingress on real processes without root: it starts on demand, pods reach it, and it recovers from kill -9."""

import contextlib
import functools
import os
import sys
from http.client import HTTPException

import psutil
import pytest

from kcore.contracts.balancer import entries_of, served_port
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster
from tests.support.containers.fixtures import ORDINARY
from tests.support.kingress.lab import fetch

pytestmark = pytest.mark.needs('userns')  # the pod listens at port 80
until = functools.partial(until_sync, every_s=0.2)

FETCH = 'import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1]).read().decode())'
SITE = """
apiVersion: v1
kind: Pod
metadata: {name: site, labels: {app: site}}
spec:
  containers: [{name: web, image: nginx, readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}}]
  terminationGracePeriodSeconds: 1
---
apiVersion: v1
kind: Service
metadata: {name: site}
spec: {selector: {app: site}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: front}
spec:
  rules:
  - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}]}
"""


def proxies(cluster: LocalCluster) -> set[psutil.Process]:
    commands = ((process, ' '.join(process.info['cmdline'] or ())) for process in psutil.process_iter(['cmdline']))
    return {process for process, command in commands if f' kingress --kubeconfig {cluster.data}/' in command}


def test_an_ingress_answers_and_survives_the_death_of_proxy_agent_and_manager(new_cluster):
    def status() -> int:
        """The response's status; 0 if there is no answer."""
        with contextlib.suppress(ConnectionError, HTTPException):
            return fetch(address=entry['ip'], port=port).status
        return 0

    cluster: LocalCluster = new_cluster()
    cluster.prefix = ORDINARY if os.geteuid() == 0 else ()
    cluster.up('--nodes', '1', '--stores', '1')
    assert not proxies(cluster)
    cluster.kctl('apply', '-f', '-', stdin=SITE)
    cluster.kctl('wait', '--for=condition=Ready', 'pod/site', '--timeout=60s')
    cluster.kctl('caught-up')
    [entry] = entries_of(cluster.get('ingress', 'front'))
    port = served_port(entry, 80)
    assert status() == 200
    for host in (f'{entry["ip"]}:{port}', entry['ip'], 'kubeling-ingress.kube-system'):
        page = cluster.kctl('exec', 'site', '--', sys.executable, '-c', FETCH, f'http://{host}/').stdout
        assert '<h1>Welcome' in page

    cluster.kill('node-1')
    for process in (killed := proxies(cluster)):
        process.kill()
    until(lambda: proxies(cluster).isdisjoint(killed))
    assert until(status) == 200, 'the first answer after a restart is the right one'

    before = until(lambda: len(found := proxies(cluster)) == len(killed) and found)
    cluster.kill('manager-1')
    until(lambda: len(found := proxies(cluster)) == len(before) and found != before)
    assert until(status) == 200
    cluster.down()
    assert not proxies(cluster)
