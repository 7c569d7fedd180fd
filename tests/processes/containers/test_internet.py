"""A pod reaches what its machine reaches. Both the machine and the internet are network namespaces of this test."""

import subprocess

import pytest

from tests.support.clusters import LocalCluster
from tests.support.knode.network.two_hosts import FAR, two_hosts

pytestmark = pytest.mark.needs('userns', 'busybox')


def test_a_pod_fetches_a_page_from_another_network_and_is_refused_at_a_closed_port(tmp_path, port_bases):
    (tmp_path / 'index.html').write_text('from afar\n')
    cluster = LocalCluster(tmp_path / 'cluster', next(port_bases))
    with two_hosts() as (machine, internet):
        cluster.prefix = machine
        with subprocess.Popen([*internet, 'busybox', 'httpd', '-f', '-h', tmp_path]) as server:
            try:
                assert 'each pod has its own' in cluster.up('--stores', '1', '--nodes', '1').stderr
                script = f'busybox wget -qO- {FAR}; busybox wget -qO- {FAR}:81 2>&1; true'
                cluster.kctl('run', 'p', '--image=busybox', '--restart=Never', '--', 'sh', '-c', script)
                cluster.kctl('wait', 'pod/p', '--for=jsonpath={.status.phase}=Succeeded')
                page, refusal = cluster.kctl('logs', 'p').stdout.splitlines()
            finally:
                server.kill()
                cluster.down()
    assert page == 'from afar'
    assert 'Connection refused' in refusal
