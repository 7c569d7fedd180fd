"""Mutual TLS between members and with clients: a store works over it, and strangers do not get in."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from kcore.env import Env
from kcore.network.tls import Identity
from kstore.errors import Unreachable
from tests.support.certificates import Authority
from tests.support.kstore.tls import trusting

Stores = Callable[..., Awaitable[Any]]


async def test_three_members_and_their_clients_communicate_only_over_tls(stores: Stores, tmp_path: Path):
    ours = Authority(tmp_path, 'ours')
    theirs = Authority(tmp_path, 'theirs')
    cert, key = ours.issue('member', 'member')
    store = await stores(3, tls_cert=cert, tls_key=key, tls_ca=ours.file)
    client = await store.client(tls=trusting(ours, ours.issue('client', 'client')), deadline_s=30.0)
    await client.put(b'/a', b'1')
    leader = (await client.status())['leader']
    follower = await store.client(
        endpoints=[store.endpoints[leader % 3]], tls=trusting(ours, ours.issue('other', 'other')), follow_leader=False
    )
    assert (await follower.get(b'/a')).kv.value == b'1'  # by way of the leader
    foreign = trusting(ours, theirs.issue('stranger', 'stranger'))
    for stranger in (foreign, trusting(ours, None), None):
        refused = await store.client(tls=stranger, deadline_s=0.5)
        with pytest.raises(Unreachable):
            await refused.get(b'/a')
    await client.put(b'/a', b'2')


@pytest.mark.both_loops
async def test_a_rejected_certificate_is_explained_to_the_client(stores: Stores, tmp_path: Path):
    ours = Authority(tmp_path, 'ours')
    theirs = Authority(tmp_path, 'theirs')
    cert, key = ours.issue('member', 'member')
    store = await stores(1, tls_cert=cert, tls_key=key, tls_ca=ours.file)
    stranger = trusting(ours, theirs.issue('stranger', 'stranger'))
    with pytest.raises(Unreachable, match='does not believe our certificate'):
        await (await store.client(tls=stranger, deadline_s=0.5)).get(b'/a')
    with pytest.raises(Unreachable, match='its certificate is not believed'):
        await (await store.client(tls=trusting(theirs, theirs.issue('naive', 'naive')), deadline_s=0.5)).get(b'/a')


async def test_members_go_on_with_new_certificates_of_a_new_authority(stores: Stores, tmp_path: Path):
    old = Authority(tmp_path, 'old')
    new = Authority(tmp_path, 'new')
    cert, key = old.issue('member', 'member')
    trusted = tmp_path / 'trusted.crt'
    trusted.write_bytes(old.file.read_bytes())
    store = await stores(3, tls_cert=cert, tls_key=key, tls_ca=trusted)
    client = await store.client(tls=Identity(Env.real(), (cert, key), (trusted,)).client, deadline_s=30.0)
    await client.put(b'/a', b'1')
    trusted.write_bytes(new.file.read_bytes() + old.file.read_bytes())
    for target, source in zip((key, cert), reversed(new.issue('renewed', 'renewed')), strict=True):
        target.write_bytes(source.read_bytes())
    trusted.write_bytes(new.file.read_bytes())
    for i in (1, 2, 3):  # every connection is made anew, one member at a time
        await store.kill(i)
        await store.start(i)
        await client.put(b'/a', b'2')
    stranger = await store.client(tls=trusting(old, old.issue('late', 'late')), deadline_s=0.5)
    with pytest.raises(Unreachable):
        await stranger.get(b'/a')
