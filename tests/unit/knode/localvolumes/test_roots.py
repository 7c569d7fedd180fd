"""Finds the files of hand-made volumes in root directories, and moves them, without following a link out."""

import os

import pytest

from knode.localvolumes import roots, trees
from tests.support.kubeling.cluster.archives.hand_made import write


def selected(data, *paths):
    return roots.Selection(str(data), roots.find(str(data), ['node-1'], paths)['found'])


def test_the_selection_has_the_volumes_and_the_links_to_them_and_nothing_beside(tmp_path):
    for path in ('/srv/real/a', '/srv/real/inner/b', '/srv/file', '/srv/of-a-pod'):
        write(tmp_path, 'node-1', path, 'x')
    (tmp_path / 'node-1/root/mnt').symlink_to('/opt/../srv')
    (tmp_path / 'node-1/root/opt').mkdir()
    (tmp_path / 'node-1/root/srv/data').symlink_to('real')
    selection = selected(tmp_path, '/mnt/data', '/srv/real/inner', '/srv/file', '/missing', '/srv/file/below')
    assert selection.paths == ['/mnt/data', '/srv/file', '/srv/real/inner']
    assert selection.mounted[0] == f'{tmp_path}/node-1/root/srv/real'
    whole = {entry.path for entry in trees.walk(str(tmp_path), only=selection.only) if not entry.is_partial}
    names = ('mnt', 'srv/data', 'srv/file', 'srv/real', 'srv/real/a', 'srv/real/inner', 'srv/real/inner/b')
    assert whole == {f'./node-1/root/{name}' for name in names}


def test_a_change_beside_a_volume_does_not_tear_it(tmp_path):
    write(tmp_path, 'node-1', '/mnt/data/a', 'x')
    only = selected(tmp_path, '/mnt/data').only
    before = trees.fingerprint(str(tmp_path), only)
    write(tmp_path, 'node-1', '/mnt/beside', 'x')
    assert trees.fingerprint(str(tmp_path), only) == before
    write(tmp_path, 'node-1', '/mnt/data/b', 'x')
    assert trees.fingerprint(str(tmp_path), only) != before


@pytest.mark.parametrize('target', ['{outside}', '../../outside', '/data', '/', '/var/lib/kubelet'])
def test_a_link_leads_neither_out_of_the_root_nor_to_the_files_of_the_node_itself(tmp_path, target):
    (tmp_path / 'outside').mkdir()
    write(tmp_path, 'node-1', '/var/lib/kubelet/key', 'x')
    (tmp_path / 'node-1/root/data').symlink_to(target.format(outside=tmp_path / 'outside'))
    assert selected(tmp_path, '/data').found == {}


def test_a_root_that_is_a_link_is_refused(tmp_path):
    (tmp_path / 'node-1').mkdir()
    (tmp_path / 'node-1/root').symlink_to(tmp_path)
    with pytest.raises(OSError, match='it is a link'):
        selected(tmp_path, '/data')


def test_a_graft_keeps_what_is_in_its_way_and_follows_no_link(tmp_path):
    for path in ('/mnt/data/value', '/srv/data/value'):
        write(tmp_path, 'new', path, 'saved')
    (tmp_path / 'new/root/srv').chmod(0o751)
    write(tmp_path, 'node-1', '/mnt/data/value', 'newer')
    own = write(tmp_path, 'node-1', '/mnt/own', 'stays')
    (tmp_path / 'outside').mkdir()
    (tmp_path / 'node-1/root/srv').symlink_to(tmp_path / 'outside')
    done = roots.graft(f'{tmp_path}/new', f'{tmp_path}/node-1', ['/mnt/data', '/srv/data'], f'{tmp_path}/aside')
    assert done == {'kept': [f'{tmp_path}/aside/mnt/data', f'{tmp_path}/aside/srv']}
    assert [file.read_text() for file in tmp_path.glob('node-1/root/*/data/value')] == ['saved', 'saved']
    assert ((tmp_path / 'aside/mnt/data/value').read_text(), own.read_text()) == ('newer', 'stays')
    assert (tmp_path / 'node-1/root/srv').stat().st_mode & 0o777 == 0o751
    assert os.listdir(tmp_path / 'outside') == []
