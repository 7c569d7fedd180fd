"""What is known about a node's root directory without its mount namespace."""

import os
import stat

import pytest

from kcore.contracts.nodemounts import NodeMount
from knode.node.config import NodeConfig
from knode.runtime.driver import Mount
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


@pytest.fixture
def make_root(env, tmp_path):
    def make_root(*mounts):
        config = NodeConfig(
            name='n', kubeconfig='/dev/null', data_dir=tmp_path, pod_network='private', node_mounts=mounts
        )
        (tmp_path / 'root').mkdir(0o700)
        return NodeRoot(config, env, None, machine_id='1', logs=tmp_path, name_server='10.96.0.0')

    return make_root


def test_a_mount_says_which_directories_of_the_kernel_are_not_the_machines(make_root, tmp_path):
    root = make_root(f'{tmp_path}:/sys', '/dev:/dev', f'{tmp_path}:/proc/fs')
    assert root.container_mounts(Mount('', '/host'), '/')[0].replaced == ('/sys',)


def test_all_users_may_read_a_new_etc_whatever_the_umask(make_root):
    root = make_root()
    before = os.umask(0o077)
    try:
        root._write_etc()
    finally:
        os.umask(before)
    etc = root.outside('/etc')
    assert {stat.S_IMODE(path.stat().st_mode) for path in (root.directory, etc)} == {0o755}
    assert {stat.S_IMODE(path.stat().st_mode) for path in etc.iterdir()} == {0o644}
    assert (etc / 'resolv.conf').read_text() == 'nameserver 10.96.0.0\n'


def test_an_existing_etc_keeps_its_contents_and_becomes_readable(make_root):
    root = make_root()
    etc = root.outside('/etc')
    etc.mkdir()
    for name, mode in (('machine-id', 0o600), ('hosts', 0o640)):
        (etc / name).write_text('kept')
        (etc / name).chmod(mode)
    root._write_etc()
    found = {name: stat.S_IMODE((etc / name).stat().st_mode) for name in ('machine-id', 'hosts', 'resolv.conf')}
    assert found == {'machine-id': 0o644, 'hosts': 0o640, 'resolv.conf': 0o644}
    assert (etc / 'machine-id').read_text() == 'kept'


@pytest.mark.parametrize(('link', 'target'), [('etc', ''), ('etc/passwd', 'passwd'), ('etc/.hosts.tmp', 'passwd')])
def test_no_link_of_a_pod_leads_the_files_of_etc_to_the_machine(make_root, tmp_path, link, target):
    root = make_root()
    private = tmp_path / 'machine/passwd'
    private.parent.mkdir()
    private.touch(0o600)
    root.outside(link).parent.mkdir(exist_ok=True)
    root.outside(link).symlink_to(private.parent / target)
    root._write_etc()
    assert [*private.parent.iterdir()] == [private]
    assert (stat.S_IMODE(private.stat().st_mode), private.read_text()) == (0o600, '')
