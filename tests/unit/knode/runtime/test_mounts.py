"""How a `subPath` is resolved and created inside its volume."""

import os
from pathlib import Path

import pytest

from knode.runtime.shim import mounts


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o7777


def test_a_missing_sub_path_is_created_with_the_permissions_of_its_volume(tmp_path):
    tmp_path.chmod(0o2777)
    os.close(mounts.open_beneath(str(tmp_path), 'a/./b'))
    assert (mode(tmp_path / 'a'), mode(tmp_path / 'a' / 'b')) == (0o2777, 0o2777)


@pytest.mark.parametrize('trap', ['/', '..', '../..', '/etc'])
@pytest.mark.parametrize('sub', ['trap', 'trap/new', 'trap/new/deep'])
def test_a_sub_path_never_leads_out_of_its_volume(tmp_path, trap, sub):
    volume = tmp_path / 'volume'
    volume.mkdir()
    (volume / 'trap').symlink_to(trap)
    with pytest.raises(mounts.MountError):
        mounts.open_beneath(str(volume), sub)
    assert not (tmp_path / 'new').exists()
    assert not Path('/new').exists()


def test_a_sub_path_follows_links_that_stay_inside(tmp_path):
    (tmp_path / '..data').symlink_to('..1')
    (tmp_path / '..1').mkdir()
    (tmp_path / '..1' / 'key').write_text('value')
    (tmp_path / 'key').symlink_to('..data/key')
    fd = mounts.open_beneath(str(tmp_path), 'key')
    assert Path(f'/proc/self/fd/{fd}').read_text() == 'value'
    os.close(fd)
