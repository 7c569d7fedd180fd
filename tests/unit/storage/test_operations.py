"""What the volume helper does to directories."""

import os
import stat
from pathlib import Path

import pytest

from knode.localvolumes import operations, trees
from tests.support.storage.directories import data, listing

__all__ = ['data']


def test_a_copy_keeps_attributes_links_and_holes_and_replaces_a_draft_left_by_a_crash(data, tmp_path):
    with (data / 'sparse').open('wb') as file:
        for at in (0, 4 << 20):
            file.seek(at)
            file.write(b'data')
        file.truncate(8 << 20)
    os.link(data / 'sparse', data / 'dir/hard')
    os.mkfifo(data / os.fsdecode(b'\xff'))
    if os.geteuid() == 0:
        os.chown(data / 'sparse', 999, 998)
    (data / 'sparse').chmod(0o4755)
    (tmp_path / 'copy/draft/half').mkdir(parents=True)
    status = operations.create(f'{tmp_path}/copy', 1, str(data.parent))
    assert listing(Path(status['path'])) == listing(data)
    assert Path(status['path'], 'sparse').read_bytes() == (data / 'sparse').read_bytes()
    assert 0 < status['used'] < 1 << 20


@pytest.mark.parametrize(('writes', 'torn'), [(2, False), (3, True)])
def test_a_copy_is_repeated_while_its_source_changes(data, tmp_path, monkeypatch, writes, torn):
    copy = trees.copy_tree
    names = [*'abc'[:writes]]

    def disturbed(*paths):
        copy(*paths)
        if names:
            (data / names.pop()).touch()

    monkeypatch.setattr(trees, 'copy_tree', disturbed)
    status = operations.create(f'{tmp_path}/copy', 1, str(data.parent))
    assert status.get('torn', False) == torn == (listing(Path(status['path'])) != listing(data))


def test_a_copy_that_cannot_fit_is_not_started(data, tmp_path, monkeypatch):
    monkeypatch.setattr(trees, 'used_bytes', lambda _: 1 << 62)
    monkeypatch.setattr(trees, 'has_reflinks', lambda _: False)
    with pytest.raises(OSError, match='No space left'):
        operations.create(f'{tmp_path}/copy', 1, str(data.parent))


def test_a_tree_past_the_depth_limit_is_not_copied_but_can_be_deleted(data, tmp_path):
    (data / ('d/' * (trees.DEPTH_MAX + 1))).mkdir(parents=True)
    with pytest.raises(OSError, match='nested more than 256 deep'):
        operations.create(f'{tmp_path}/copy', 1, str(data.parent))
    operations.delete(str(data.parent))
    assert not data.parent.exists()


def test_fs_group_reaches_every_file_and_on_root_mismatch_looks_only_at_the_root(data):
    def after(always):
        (data / 'dir/file').chmod(0o400)
        operations.give_to_group(str(data), 2000, always)
        return [stat.S_IMODE((data / name).stat().st_mode) for name in ('dir', 'dir/file')]

    assert [after(False), after(False), after(True)] == [[0o2770, 0o660], [0o2770, 0o400], [0o2770, 0o660]]
    assert (data / 'dir/file').stat().st_gid == (2000 if os.geteuid() == 0 else os.getegid())


def test_recycling_refuses_a_directory_that_holds_the_agents_data(data):
    with pytest.raises(PermissionError, match='never recycled'):
        operations.recycle(str(data), [f'{data}/dir'])
    operations.recycle(str(data), [str(data.parent)])
    assert os.listdir(data) == []


@pytest.mark.parametrize('call', [('delete',), ('recycle', []), ('give_to_root',), ('mark_unowned',)])
def test_a_directory_that_cannot_be_read_is_not_reported_as_done(tmp_path, call):
    (tmp_path / 'loop').symlink_to('loop')
    name, *more = call
    [result] = operations.perform_all([(name, f'{tmp_path}/loop/volume', *more)])
    assert 'Too many levels of symbolic links' in result['error']
