"""On a machine whose kernel allows no namespaces, `up` and the pods' events explain what is missing."""

import os
import subprocess
import sys

import pytest

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS
from tests.lab.live_files import paths_matching
from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import first, open_world
from tests.support.containers.fixtures import ORDINARY, Pods
from tests.support.containers.refusals import AS_GVISOR, AS_UBUNTU, WITHOUT_NAMESPACES, WITHOUT_PTRACE
from tests.support.containers.volumes import mounted
from tests.support.platforms import quickstart

pytestmark = pytest.mark.needs('userns')

OFFLINE = '--image-sources=catalogue,registry'
"""A node without namespaces contacts no registry."""


async def test_without_any_sandbox_up_prints_the_remedy_and_pods_get_events(registry, tmp_path, port_bases):
    machine = LocalCluster(tmp_path / 'cluster', next(port_bases))
    machine.prefix = (*WITHOUT_NAMESPACES, *WITHOUT_PTRACE)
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
    argv = [*WITHOUT_NAMESPACES, sys.executable, '-m', 'kctl', 'cluster', 'run', '--nodes=1', OFFLINE]
    argv += ['--sandbox=namespaces', '--', 'true']
    done = subprocess.run(argv, capture_output=True, text=True, check=True, timeout=120)
    assert done.stderr.startswith('kubeling: this cluster runs no images of registries.')
    assert 'sysctl -w user.max_user_namespaces=' in done.stderr


@pytest.mark.needs('root', 'mount', 'busybox')
def test_a_node_without_registries_runs_a_built_image_with_its_data_on_overlayfs(tmp_path):
    script = """
        mkdir lower upper work data; mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay data
        TMPDIR=$PWD/data exec kctl cluster run --nodes=1 --image-sources=catalogue -- sh -ec '
            kctl image build -t app:1 app; kctl apply -f app/app.yaml; kctl rollout status deploy/app --timeout=60s'
    """
    quickstart.write(tmp_path / 'app')
    done = subprocess.run(
        ['unshare', '--mount', 'sh', '-ec', script], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert 'successfully rolled out' in done.stdout, done.stderr


def test_tracing_is_refused_with_its_reason_where_the_machine_denies_it(tmp_path, port_bases):
    machine = LocalCluster(tmp_path / 'cluster', next(port_bases))
    machine.prefix = WITHOUT_PTRACE
    assert '--sandbox tracing needs ptrace' in machine.up('--sandbox=tracing', check=False).stderr


@pytest.mark.parametrize(
    ('agent', 'refusal'),
    [
        (ORDINARY if os.geteuid() == 0 else (), AS_UBUNTU),
        pytest.param((), AS_GVISOR, marks=[pytest.mark.needs('root'), pytest.mark.repetition]),
    ],
    ids=['ubuntu', 'gvisor'],
)
async def test_a_claim_keeps_its_data_while_the_machine_gains_and_loses_namespaces(
    registry, tmp_path, port_bases, agent, refusal
):
    machine = LocalCluster(tmp_path / 'cluster', next(port_bases))
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    spec = {
        'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}],
        'container': mounted(('v', '/v', {'subPath': 'sub'})),
        'securityContext': {'runAsUser': 1000},
    }
    for number, prefix in enumerate((refusal, (), refusal)):
        machine.prefix = (*agent, *prefix)
        machine.printed = machine.up('--stores=1', '--nodes=1', OFFLINE).stderr
        try:
            async with open_world(machine) as world:
                pods = Pods(world, machine, registry)
                pods.namespace = 'default'
                assert pods.is_traced == bool(prefix), machine.printed
                if number == 0:
                    await pods.make(PERSISTENTVOLUMECLAIMS, 'c', spec=claim)
                    await pods.idle('stays', restartPolicy='Always', terminationGracePeriodSeconds=1)
                found = await pods.script(f'umask 77; echo {number} >> /v/f; cat /v/f', f'p{number}', **spec)
                assert found == ['0', '1', '2'][: number + 1]
                await pods.until('stays', lambda p, n=number: first(p)['restartCount'] >= n and first(p)['ready'])
                assert pods.sh('stays', 'head -c3 /var/run/secrets/*/*/token') == 'eyJ'
                tokens = paths_matching(machine.data, 'node-1/pods/*/volumes/*/token')
                assert [token for token in tokens if token.resolve().is_relative_to(machine.data)] == []
        finally:
            machine.down()
