"""The whole life of a Service's URL and of a published port, with real pods."""

import json
import socket
import subprocess
import sys
from urllib.parse import urlsplit

import pytest

from tests.support.clusters import LOOPBACK, PRIVATE
from tests.support.containers.refusals import AS_UBUNTU
from tests.support.releases import check_out

SMALL = ('--stores=1', '--image-sources=catalogue')
REFUSED = 'curl ended with 7'


def run_pod(cluster, name):
    cluster.kctl('run', name, '--image=agnhost', '--', 'netexec', '--http-port=8080')
    cluster.kctl('wait', '--for=condition=Ready', f'pod/{name}', '--timeout=60s')


def expose(cluster, pod, *, name='web', port=8000, node_port=30080):
    ports = [{'name': 'http', 'port': port, 'targetPort': 8080, 'nodePort': node_port}]
    spec = {'type': 'NodePort', 'selector': {'run': pod}, 'ports': ports}
    service = {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': name}, 'spec': spec}
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(service))
    cluster.kctl('caught-up')


def url_of(cluster, name='web'):
    return cluster.kctl('url', name).stdout.strip()


def answers(cluster, *urls, patient=False):
    """The pod behind each URL, for a user behind a company's proxy. patient: its server may still be starting."""
    proxy = ('env', 'http_proxy=http://127.0.0.1:9', 'no_proxy=localhost,127.0.0.1')
    retries = ('--retry', '60', '--retry-all-errors', '--retry-delay', '1') if patient else ()
    done = [cluster.run(*proxy, 'curl', '-s', *retries, f'{url}/hostname', check=False) for url in urls]
    return {f'curl ended with {one.returncode}' if one.returncode else one.stdout for one in done}


@pytest.mark.needs('userns')
@pytest.mark.parametrize(
    ('prefix', 'network'),
    [
        pytest.param((), PRIVATE, id='namespaces'),
        pytest.param(AS_UBUNTU, PRIVATE, id='traced'),
        pytest.param((), LOOPBACK, id='namespaces with loopback addresses', marks=pytest.mark.repetition),
        pytest.param(AS_UBUNTU, LOOPBACK, id='traced with loopback addresses', marks=pytest.mark.repetition),
    ],
)
def test_both_follow_their_service_through_changes_a_reinstall_and_a_restart(new_cluster, prefix, network):
    cluster = new_cluster()
    cluster.prefix = prefix
    cluster.up(*SMALL, '--nodes=2', *network, f'--publish={cluster.port_base + 90}:30080')
    cluster.kctl('run', 'client', '--image=busybox:1.35', '--', 'sleep', '3600')
    for pod in ('blue', 'green'):
        run_pod(cluster, pod)
    expose(cluster, 'blue')
    url = url_of(cluster)
    both = url, f'http://127.0.0.1:{cluster.port_base + 90}'
    assert answers(cluster, *both, patient=True) == {'blue'}
    expose(cluster, 'green', port=8001)
    assert answers(cluster, *both, patient=True) == {'green'}
    expose(cluster, 'none')
    assert answers(cluster, *both) == {REFUSED}
    assert 'no ready pod serves port 8000' in cluster.kctl('url', 'web').stderr

    cluster.kctl('delete', 'service', 'web')
    expose(cluster, 'green', name='other', node_port=30081)
    assert answers(cluster, url_of(cluster, 'other')) == {'green'}
    assert answers(cluster, *both) == {REFUSED}
    for one in both:
        with pytest.raises(OSError, match='in use'):
            socket.create_server(('127.0.0.1', urlsplit(one).port)).close()
    expose(cluster, 'blue')
    assert answers(cluster, *both) == {'blue'}

    def reaches(address):
        return cluster.kctl('exec', 'client', '--', 'wget', '-qO-', f'{address}/hostname', check=False).stdout == 'blue'

    cluster.kctl('wait', '--for=condition=Ready', 'pod/client', '--timeout=60s')
    port = urlsplit(url).port
    assert [*filter(reaches, ('web:8000', f'127.0.0.1:{port}', f'host.docker.internal:{port}'))] == ['web:8000']
    assert {ip for ip, number in cluster.listening() if number == port} == {'127.0.0.1'}

    cluster.down()
    cluster.up()
    assert answers(cluster, *both, patient=True) == {'blue'}
    assert url_of(cluster) == url

    policy = {'apiVersion': 'networking.k8s.io/v1', 'kind': 'NetworkPolicy', 'metadata': {'name': 'closed'}}
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(policy | {'spec': {'podSelector': {}}}))
    cluster.kctl('caught-up')
    assert cluster.run('curl', '-s', '--max-time', '2', f'{url}/hostname', check=False).stdout == ''


def test_a_cluster_that_is_restored_elsewhere_gets_neither_the_url_nor_the_published_port(new_cluster, tmp_path):
    original = new_cluster()
    original.settings['KUBELING_BACKUP_PASSPHRASE'] = 'a long enough passphrase'
    original.up(*SMALL, '--nodes=1', f'--publish={original.port_base + 90}:30080')
    run_pod(original, 'blue')
    expose(original, 'blue')
    both = url_of(original), f'http://127.0.0.1:{original.port_base + 90}'
    original.kctl('backup', str(tmp_path / 'backup'), f'--data-dir={original.data}')
    original.down()

    copy = new_cluster()
    copy.port_base = original.port_base
    copy.settings = original.settings
    copy.kctl('restore', str(tmp_path / 'backup'), f'--data-dir={copy.data}')
    copy.up()
    assert answers(copy, url_of(copy), patient=True) == {'blue'}
    assert answers(copy, *both) == {REFUSED}
    copy.down()

    original.up()
    assert answers(original, *both, patient=True) == {'blue'}


@pytest.mark.needs('history')
def test_an_upgrade_keeps_the_published_port_and_the_load_balancer_of_an_earlier_url(new_cluster, tmp_path):
    cluster = new_cluster()
    check_out('0.9.0', tmp_path / 'old')

    def old_kctl(*words):
        argv = [sys.executable, '-m', 'kctl', *words]
        return subprocess.check_output(argv, cwd=tmp_path / 'old', env=cluster.environment, text=True)

    where = (f'--data-dir={cluster.data}', f'--port-base={cluster.port_base}')
    old_kctl('cluster', 'up', *where, *SMALL, '--nodes=1', f'--publish={cluster.port_base + 90}:30080')
    run_pod(cluster, 'blue')
    expose(cluster, 'blue')
    earlier = urlsplit(old_kctl('url', 'web').strip())
    assert 'those of an earlier release need a restart' in cluster.kctl('url', 'web', check=False).stderr

    cluster.down()
    cluster.up()
    both = url_of(cluster), f'http://127.0.0.1:{cluster.port_base + 90}'
    assert answers(cluster, *both, patient=True) == {'blue'}
    assert cluster.run('curl', '-sS', '--noproxy', '*', f'{earlier.geturl()}/hostname').stdout == 'blue'
    cluster.kctl('delete', 'service', 'web-url')
    cluster.kctl('caught-up')
    assert answers(cluster, *both) == {'blue'}
