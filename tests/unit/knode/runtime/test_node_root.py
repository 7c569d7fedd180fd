"""What is known about a node's root directory without its mount namespace."""

import pytest

from kcore.contracts.nodemounts import NodeMount
from knode.node.config import NodeConfig
from knode.runtime.node_root import NodeRoot, misfit

pytestmark = pytest.mark.needs('linux')


@pytest.mark.parametrize(
    ('machine', 'node', 'fits'),
    [
        ('file', '/src/file', True),
        ('file', '/src/new', True),
        ('file', '/usr/sbin/new', True),
        ('folder', '/src/folder', True),
        ('folder', '/src/new/below', True),
        ('folder', '/src/file', False),
        ('file', '/src/folder', False),
        ('file', '/src/file/below', False),
        ('file', '/usr/sbin', False),
        ('file', '/home', False),
    ],
)
def test_a_mount_of_the_wrong_type_is_known_before_the_start(tmp_path, machine, node, fits):
    (tmp_path / 'file').touch()
    (tmp_path / 'folder').mkdir()
    refusal = f'{tmp_path / machine} cannot be mounted at {node}: a file and a directory cannot cover each other'
    mounts = [NodeMount(str(tmp_path / machine), node), NodeMount(str(tmp_path), '/src')]
    assert misfit(mounts) == ('' if fits else refusal)


def test_only_a_volume_that_links_into_the_node_has_a_path_there(env, tmp_path):
    config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path)
    root = NodeRoot(config, env, None, machine_id='', logs=tmp_path)
    (tmp_path / 'of-node').symlink_to(root.outside('/var/data'))
    (tmp_path / 'of-machine').symlink_to('/var/data')
    (tmp_path / 'plain').mkdir()
    assert [root.inside(tmp_path / name) for name in ('of-node', 'of-machine', 'plain')] == ['/var/data', '', '']
