"""Data move from a real etcd to our store and back."""

from pathlib import Path

import pytest

from tests.support.kstore.standalone.members import Members, etcdctl
from tests.support.kstore.standalone.snapshots import ALL, everything, fill, restore


@pytest.mark.needs('etcd')
async def test_data_move_from_etcd_to_us_and_back_unchanged(members: Members, etcds: Members, tmp_path: Path):
    async def save(source: Members, name: str) -> Path:
        code, said = await etcdctl(f'--endpoints={source.url(name)}', *login, 'snapshot', 'save', str(tmp_path / name))
        assert code == 0, said
        return tmp_path / name

    login = ('--user=root:secret',)
    await etcds.start('a', '--bcrypt-cost=4')
    await fill(await etcds.client('a'), 80)
    before = await everything(await etcds.client('a'))
    await restore(members, 'b', await save(etcds, 'a'))
    await members.start('b')
    assert await everything(await members.client('b')) == before

    file = await save(members, 'b')
    code, said = await etcdctl('snapshot', 'status', str(file))
    assert (code, said.split(', ')[-3]) == (0, str(before['revision']))
    assert (await etcdctl('snapshot', 'restore', str(file), *etcds.identity('c')))[0] == 0
    await etcds.start('c')
    again = await etcds.client('c')
    assert await everything(again) == before
    emptied = await again.call('KV/DeleteRange', **ALL)  # bbolt has to merge every page that we wrote
    await again.call('KV/Compact', revision=emptied.header.revision, physical=True)
    await again.call('Maintenance/Defragment')
