"""An imitated Mac without a container engine. `Mac` fails each command that ends in a Python error."""

import psutil
import pytest

from tests.support.kubectl import KUBECTL
from tests.support.platforms.mac import Mac
from tests.support.ports import port_base

EACH = """
import sys
from kctl.main import main
for line in sys.argv[1:]:
    try:
        main(line.split())
    except SystemExit as end:
        assert end.code, line
"""
"""Runs several commands in one process."""


def test_a_cluster_has_simulated_pods_and_says_so(tmp_path):
    mac = Mac(tmp_path)
    with port_base() as base:
        try:
            said = mac.kctl(f'cluster up --stores 1 --port-base {base} --example hello')
            assert said.count('Pods are simulated') == 1, said
            assert '✓ example hello Available' in said
            mac.environment['KUBECONFIG'] = str(mac.project / '.kubeling' / 'kubeconfig')
            assert 'simulated containers run no commands' in mac.kctl('exec deploy/hello -- ls', code=1)
            supervisor = psutil.Process(int(mac.kctl('cluster list').splitlines()[1].split()[2]))
            assert {child.cmdline()[3] for child in supervisor.children()} == {'kubeling.cluster.supervisor.fresh'}
            assert 'holds all objects' in mac.python('-c', EACH, 'cluster status', 'backup first.backup')
        finally:
            stopped = mac.kctl('cluster down --all')
    assert 'The cluster has stopped.' in stopped
    assert 'is deleted' in mac.kctl('cluster delete --yes')


@pytest.mark.needs('kubectl')
def test_a_throwaway_cluster_serves_its_command(tmp_path):
    assert 'node-2' in Mac(tmp_path).kctl('cluster run --', KUBECTL, 'get', 'nodes')


def test_a_command_that_needs_linux_names_the_way_out(tmp_path):
    mac = Mac(tmp_path)
    commands = (
        'server',
        'agent',
        'cluster server 1 --publish 8080:80',
        'cluster up --registry',
        'image build .',
        'image prune',
    )
    said = mac.python('-c', EACH, *commands, 'cluster up --in podman')
    assert said.count('`kctl cluster up --in docker`') == len(commands), said
    assert 'podman is not on the PATH' in said
    assert list(mac.project.iterdir()) == []


def test_upstreams_control_plane_is_refused_for_the_lack_of_linux(tmp_path):
    commands = [f'{verb} --control-plane upstream' for verb in ('cluster up', 'kind create cluster')]
    said = Mac(tmp_path).python('-c', EACH, *commands, 'cluster run --control-plane upstream -- /bin/true')
    assert said.count('--control-plane upstream needs Linux; leave it out') == 3, said
    assert '--in docker' not in said
