"""A volume's directory with files of several kinds."""

from pathlib import Path

import pytest

from knode.localvolumes import operations


@pytest.fixture
def data(tmp_path, monkeypatch):
    """A volume with links that lead out of it. Their target must stay as it is."""
    monkeypatch.setattr(operations, 'sync_file_system', lambda _: None)
    path = Path(operations.create(f'{tmp_path}/source', 1, '')['path'])
    outside = tmp_path / 'outside'
    outside.mkdir(0o700)
    (outside / 'file').touch(0o600)
    (path / 'dir').mkdir(0o750)
    (path / 'dir/file').touch(0o400)
    (path / 'dir/out').symlink_to(outside)
    before = listing(outside)
    yield path
    assert listing(outside) == before


def listing(root):
    stats = {path.relative_to(root): path.lstat() for path in (root, *root.rglob('*'))}
    return {path: (s.st_mode, s.st_uid, s.st_gid, s.st_nlink, s.st_mtime_ns) for path, s in stats.items()}
