"""On a machine whose kernel allows no namespaces, `up` and the pods' events explain what is missing."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.conformance.pods import open_world
from tests.containers.conftest import Pods
from tests.e2e.conftest import LocalCluster

pytestmark = [pytest.mark.e2e, pytest.mark.needs('userns')]

OFFLINE = '--image-sources=catalogue,registry'
"""A node without namespaces contacts no registry."""
WITHOUT_NAMESPACES = (
    'unshare', '--map-user=4242', '--map-group=4242', '--keep-caps', 'sh', '-c',
    'echo 0 > /proc/sys/user/max_user_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all "$@"', '-',
)  # fmt: skip
"""A command prefix that forbids further namespaces. The limit belongs to a new user namespace, not to the machine."""


@pytest.mark.needs('minutes')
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


@pytest.mark.needs('minutes')
def test_cluster_run_prints_the_table_where_pods_get_no_images():
    argv = [*WITHOUT_NAMESPACES, sys.executable, '-m', 'kctl', 'cluster', 'run', '--nodes=1', OFFLINE, '--', 'true']
    done = subprocess.run(argv, capture_output=True, text=True, check=True, timeout=120)
    assert done.stderr.startswith('kubeling: this cluster runs no images of registries.')
    assert 'sysctl -w user.max_user_namespaces=' in done.stderr
