"""No other process touches the data of a running member."""

import shutil
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from kcore.env import Env
from kstore import server
from kstore.config import StoreConfig
from kstore.errors import Refused
from kstore.ops import backup

Stores = Callable[..., Awaitable[Any]]


async def test_a_second_member_on_the_same_directory_and_a_recovery_are_refused_while_it_runs(stores: Stores, env: Env):
    store = await stores(1)
    client = await store.client()
    await client.put(b'/a', b'1')
    directory = store.directory / '1'
    twin = StoreConfig(id=1, data_dir=directory, listen=store.add(2))
    with pytest.raises(Refused, match='is in use'):
        await server.run(twin, env, lambda: None)
    with pytest.raises(Refused, match='is in use'):
        await backup.recover(directory, 1, twin.listen, env)
    await client.put(b'/a', b'2')
    await store.kill(1)
    assert (await backup.recover(directory, 1, twin.listen, env)).revision == 3


async def test_a_copy_of_another_members_directory_is_refused_and_a_recovered_one_may_change_its_number(
    stores: Stores, env: Env
):
    store = await stores(1)
    await (await store.client()).put(b'/a', b'1')
    await store.kill(1)
    address = store.add(2)
    shutil.copytree(store.directory / '1', store.directory / '2')
    copied = StoreConfig(id=2, data_dir=store.directory / '2', listen=address)
    with pytest.raises(Refused, match='holds the data of member 1, not of 2: was it copied'):
        await server.run(copied, env, lambda: None)
    await backup.recover(store.directory / '2', 2, address, env)
    await store.start(2, peers={})
    client = await store.client(endpoints=store.endpoints[1:])
    assert (await client.get(b'/a')).kv.value == b'1'
