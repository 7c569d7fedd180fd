"""Members with real directories refuse one that has forgotten."""

import errno
import shutil

import pytest
from structlog.testing import capture_logs

from kcore.env.disk import SECTOR_BYTES
from kcore.statefile import read_state, write_state
from kstore.config import StoreConfig
from kstore.datadir import PEER_HISTORIES
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.errors import Refused
from kstore.member.histories import PADDED_BYTES
from kstore.member.member import Member
from kstore.ops import backup
from kstore.raft.marks import LogMark
from kstore.server import Unusable
from tests.lab.waiting import until


async def start_and_end(store, member):
    await store.start(member)
    await store.ended(member)


async def test_an_emptied_member_that_starts_first_stops_for_good_and_no_write_is_lost(stores, env):
    store = await stores(3)
    client = await store.client(deadline_s=30)
    await store.kill(3)
    await client.put(b'/kept', b'')
    await store.kill(1)
    await store.kill(2)
    shutil.rmtree(store.directory / '2')

    await store.start(2)  # it listens before its accuser starts, which stops it at once
    await store.start(3)
    with pytest.raises(Unusable, match=r'member 3 knows that this member has run before .* remove this member'):
        await store.ended(2)
    await store.kill(3)
    with pytest.raises(Unusable, match='member 3 knows'):  # although no accuser runs
        await start_and_end(store, 2)

    await store.start(3, 1)
    assert (await client.get(b'/kept')).kv is not None

    await backup.recover(store.directory / '2', 2, store.addresses[2], env)
    await store.start(2)
    alone = await store.client(endpoints=[store.endpoints[1]], deadline_s=30)
    assert (await alone.get(b'/kept')).kv is None


async def test_a_damaged_file_is_written_again_and_a_newer_one_is_refused(stores, env):
    store = await stores(3)
    path = store.directory / '3' / PEER_HISTORIES
    await store.kill(3)
    path.write_text('garbage')
    await store.start(3)
    await store.remembered(by=3, of=2)
    await store.kill(3)
    assert PADDED_BYTES < path.stat().st_size <= SECTOR_BYTES, 'it can be written in place'
    write_state(env.disk, path, {'version': 3})
    with pytest.raises(Refused, match='has version 3'):
        await start_and_end(store, 3)


async def test_a_restored_store_refuses_an_old_directory_and_gives_its_origin_to_an_empty_one(stores, env, tmp_path):
    store = await stores(3)
    client = await store.client(deadline_s=30)
    await client.put(b'/saved', b'')
    await client.revision()
    await backup.save(client.snapshot(), tmp_path / 'backup', env)
    for member in (1, 2):
        await store.kill(member)
        shutil.rmtree(store.directory / str(member))
        await backup.restore(tmp_path / 'backup', store.directory / str(member), (1, 2, 3), env, bump=1000)

    with capture_logs() as logs:

        async def refusals():
            return ' '.join(line['err'] for line in logs if line['event'] == 'peer refused')

        await store.start(1, 2)
        await until(refusals, lambda text: 'member 3 belongs to another store: it was not restored' in text)

    await store.kill(3)
    shutil.rmtree(store.directory / '3')
    for _ in range(2):  # the second start is vetted with the origin that the snapshot has brought
        await store.start(3)
        third = await store.client(endpoints=store.endpoints[2:], follow_leader=False, deadline_s=30)
        assert await third.revision() > 1000
        await store.kill(3)


@pytest.mark.parametrize('code', [errno.ENOSPC, errno.EMFILE, errno.EIO])
async def test_a_mark_is_saved_later_if_room_or_a_descriptor_is_lacking_but_a_failing_disk_is_reported(
    env, tmp_path, monkeypatch, code
):
    def fail(*_):
        raise OSError(code, 'not written')

    config = StoreConfig(data_dir=tmp_path, peers={1: '127.0.0.1:1', 2: '127.0.0.1:2'})
    histories = Member(config, env, Engine(MemoryBackend())).histories  # it never runs, and so dials nobody
    histories.heard(2, LogMark(7, 1, 99))
    with monkeypatch.context() as patch:
        patch.setattr(type(env.disk), 'overwrite', fail)
        if code == errno.EIO:
            with pytest.raises(OSError, match='not written'):
                await histories.save()
            return
        await histories.save()
    await histories.save()
    assert read_state(env.disk, tmp_path / PEER_HISTORIES)['marks'] == {'2': [7, 1, 99]}
