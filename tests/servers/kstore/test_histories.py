"""Members with real directories refuse one that has forgotten."""

import shutil

import pytest

from kcore.statefile import write_state
from kstore.datadir import PEER_HISTORIES
from kstore.errors import Refused
from kstore.ops import backup
from kstore.server import Unusable
from scripts.lab.waiting import until


async def start_and_end(store, member):
    await store.start(member)
    await store.ended(member)


async def witnessed(store, *, by, of):
    path = store.directory / str(by) / PEER_HISTORIES

    async def text():
        return path.read_text() if path.exists() else ''

    await until(text, lambda found: f'"{of}":' in found)


async def test_an_emptied_member_that_starts_first_stops_for_good_and_no_write_is_lost(stores, env):
    store = await stores(3)
    client = await store.client(deadline_s=30)
    await witnessed(store, by=3, of=2)
    await store.kill(3)
    await client.put(b'/kept', b'')
    await store.kill(1)
    await store.kill(2)
    shutil.rmtree(store.directory / '2')

    await store.start(2)  # it listens before its witness starts, which stops it at once
    await store.start(3)
    with pytest.raises(Unusable, match=r'member 3 knows that this member has run before .* remove this member'):
        await store.ended(2)
    await store.kill(3)
    with pytest.raises(Unusable, match='member 3 knows'):  # although no witness runs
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
    await witnessed(store, by=3, of=2)
    await store.kill(3)
    write_state(env.disk, path, {'version': 2})
    with pytest.raises(Refused, match='has version 2'):
        await start_and_end(store, 3)
