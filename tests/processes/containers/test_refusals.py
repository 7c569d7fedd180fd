"""On a machine whose kernel allows no namespaces, `up` and the pods' events explain what is missing."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import open_world
from tests.support.containers.fixtures import Pods
from tests.support.containers.refusals import WITHOUT_NAMESPACES

pytestmark = pytest.mark.needs('userns')

OFFLINE = '--image-sources=catalogue,registry'
"""A node without namespaces contacts no registry."""


async def test_without_namespaces_up_prints_the_remedy_and_pods_get_events(registry, tmp_path, port_bases):
    machine = LocalCluster(tmp_path / 'cluster', next(port_bases))
    machine.prefix = WITHOUT_NAMESPACES
    machine.printed = machine.up('--stores', '1', '--nodes', '1', '--image-sources', 'catalogue,registry').stderr
    try:
        assert 'sysctl -w user.max_user_namespaces=' in machine.printed
        async with open_world(machine) as world:
            pods = Pods(world, machine, registry)
            assert await world.output('stand-in', 'echo', 'ran') == 'ran\n'
            assert 'no user namespace' in await pods.event('SharedNetwork')
            assert 'processes of the machine' in await pods.event('SharedProcesses')
            await pods.create('real', 'true')
            await pods.event('Failed', saying='the kernel gives user 4242 no user namespace')
    finally:
        machine.down()


def test_cluster_run_prints_the_table_where_pods_get_no_images():
    argv = [*WITHOUT_NAMESPACES, sys.executable, '-m', 'kctl', 'cluster', 'run', '--nodes=1', OFFLINE, '--', 'true']
    done = subprocess.run(argv, capture_output=True, text=True, check=True, timeout=120)
    assert done.stderr.startswith('kubeling: this cluster runs no images of registries.')
    assert 'sysctl -w user.max_user_namespaces=' in done.stderr
