"""A pod that is not privileged reaches nothing of the user who owns its cluster.

The table is `tests/support/containers/sharing/probe.py`. Each way to start a process runs all its rows.
"""

import re
import sys

import pytest

from knode.images.layers.removal import remove_tree
from tests.support.conformance.pods import open_world
from tests.support.containers.fixtures import ORDINARY, Pods
from tests.support.containers.refusals import AS_UBUNTU
from tests.support.containers.sharing.probe import ROWS
from tests.support.containers.sharing.table import PROBE, OwnedCluster, image_with_probe, owner
from tests.support.containers.volumes import host_paths, mounted

pytestmark = pytest.mark.needs('root', 'userns', 'loop-devices')

PREFIXES = {'root': (), 'ordinary': ORDINARY, 'traced': (*ORDINARY, *AS_UBUNTU)}
ROOT = {'volumes': host_paths(root='/'), 'container': mounted(('root', '/host'))}
PARTS = {
    'volumes': host_paths(dev='/dev', proc='/proc', tmp='/tmp'),
    'container': mounted(('dev', '/host/dev'), ('proc', '/host/proc'), ('tmp', '/host/tmp')),
}
DEBUGGER = {'container': {'securityContext': {'capabilities': {'add': ['SYS_PTRACE']}}}}
SPECS = {
    'plain': {},
    'hostPID': {'hostPID': True},
    'hostIPC': {'hostIPC': True},
    'hostNetwork': {'hostNetwork': True},
    'hostPath of the root': ROOT,
    'hostPath of its parts': PARTS,
    'all of the host': {'hostPID': True, 'hostIPC': True, 'hostNetwork': True, **ROOT},
    'debugger with hostPID': {'hostPID': True, **DEBUGGER},
    'debugger with shareProcessNamespace': {'shareProcessNamespace': True, **DEBUGGER},
}


@pytest.fixture(scope='module')
def image(registry):
    return image_with_probe(registry)


@pytest.fixture(scope='module')
def owned(user, tmp_path_factory, port_bases):
    with owner(PREFIXES[user]) as its_owner:
        cluster = OwnedCluster(tmp_path_factory.mktemp('owned') / 'cluster', next(port_bases), its_owner)
        cluster.printed = cluster.up('--stores', '1', '--nodes', '1', '--image-sources', 'catalogue,registry').stderr
        yield cluster
        cluster.down()


def test_a_plain_child_of_the_owner_reaches_each_marker():
    with owner() as root:
        assert root.reached(root.run([sys.executable, str(PROBE), root.markers], {}).stdout) == {*ROWS}


async def test_no_container_reaches_a_marker(owned, user, registry, image):
    command = ('python3', '/probe.py', owned.owner.markers)
    reached = {}
    async with open_world(owned) as world:
        pods = Pods(world, owned, registry)
        assert pods.is_traced == (user == 'traced'), owned.printed
        for number, (name, spec) in enumerate(SPECS.items()):
            printed = await pods.script(' '.join(('exec', *command)), f'p{number}', image=image, **spec)
            reached[name] = owned.owner.reached('\n'.join(printed))
        for number, name in enumerate(('plain', 'all of the host')):
            await pods.idle(f'e{number}', image=image, **SPECS[name])
            done = owned.kctl('exec', '-n', pods.namespace, f'e{number}', '--', *command)
            reached[f'exec in {name}'] = owned.owner.reached(done.stdout)
    assert not any(reached.values()), '\n'.join(f'{name}: {row}' for name in reached for row in sorted(reached[name]))


def test_a_run_of_a_dockerfile_reaches_no_marker(user, image, tmp_path):
    with owner(PREFIXES[user]) as its_owner:
        (tmp_path / 'Dockerfile').write_text(f'FROM {image}\nRUN echo rows $(python3 /probe.py {its_owner.markers})\n')
        builder = OwnedCluster(tmp_path / 'none', 0, its_owner)
        builder.settings['KUBELING_IMAGE_SOURCES'] = 'registry'
        try:
            done = builder.kctl('image', 'build', '--output', str(tmp_path / 'image.tar'), str(tmp_path))
        finally:
            remove_tree(tmp_path / 'home')
        [printed] = re.findall(r'rows (\[.*\])', done.stdout + done.stderr)
        assert sorted(its_owner.reached(printed)) == []
