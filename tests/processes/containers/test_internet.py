"""A pod reaches what its machine reaches. Both the machine and the internet are network namespaces of this test."""

from __future__ import annotations

import subprocess

import pytest

from tests.support.clusters import LocalCluster

pytestmark = pytest.mark.needs('userns', 'busybox')

FAR = '198.51.100.2'
MACHINE = '198.51.100.1'


def holding(*command):
    """A process that keeps the namespaces of `command` until its input ends."""
    pipes = {'stdin': subprocess.PIPE, 'stdout': subprocess.PIPE}
    process = subprocess.Popen([*command, 'sh', '-c', 'echo; exec cat'], **pipes)
    assert process.stdout.readline()
    return process


def inside(process):
    return 'nsenter', '--preserve-credentials', '-U', '-n', '-t', str(process.pid)


def test_a_pod_fetches_a_page_from_another_network_and_is_refused_at_a_closed_port(tmp_path, port_bases):
    (tmp_path / 'index.html').write_text('from afar\n')
    cluster = LocalCluster(tmp_path / 'cluster', next(port_bases))
    with holding('unshare', '-rn') as machine, holding(*inside(machine), 'unshare', '-n') as internet:
        for where, words in (
            (machine, 'link set lo up'),
            (machine, 'link add type veth'),
            (machine, f'link set veth1 netns {internet.pid}'),
            (machine, f'address add {MACHINE}/24 dev veth0'),
            (machine, 'link set veth0 up'),
            (internet, f'address add {FAR}/24 dev veth1'),
            (internet, 'link set veth1 up'),
        ):
            subprocess.run([*inside(where), 'busybox', 'ip', *words.split()], check=True)
        cluster.prefix = inside(machine)
        with subprocess.Popen([*inside(internet), 'busybox', 'httpd', '-f', '-h', tmp_path]) as server:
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
