"""Which `local` volumes grow on their node."""

import stat
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from knode.pods.volumes import expansion


@pytest.mark.parametrize('is_disk', [True, False], ids=['a disk', 'a link to a directory'])
async def test_only_the_file_system_of_a_mounted_disk_grows(tmp_path, monkeypatch, is_disk):
    (tmp_path / 'v').mkdir() if is_disk else (tmp_path / 'v').symlink_to('/of/another/node')
    expand = Mock()
    monkeypatch.setattr(expansion.local, 'find', AsyncMock(return_value=('', SimpleNamespace(st_mode=stat.S_IFBLK))))
    monkeypatch.setattr(expansion.local, 'disk_of', Mock(return_value='disk'))
    monkeypatch.setattr(expansion.disks, 'expand', expand)
    monkeypatch.setattr(expansion, 'as_root', AsyncMock(side_effect=lambda work: work()))
    growing = expansion.Expansions(Mock(), SimpleNamespace(paths=SimpleNamespace(volumes=tmp_path)))
    await growing._grow({'name': 'v'}, {'spec': {'local': {'path': '/dev/disk'}}}, '2Gi')
    assert [call.args for call in expand.call_args_list] == ([('disk', f'{tmp_path}/v')] if is_disk else [])
