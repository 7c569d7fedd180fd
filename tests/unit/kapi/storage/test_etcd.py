"""The message for a wrong URL of etcd, and what a count or a list asks of it."""

from __future__ import annotations

import pytest

from kapi.storage.etcd.keyspace import State
from kapi.storage.etcd.messages import pb
from kapi.storage.urls import open_storage
from kcore.env import Env


@pytest.mark.parametrize(
    ('url', 'complaint'),
    [
        *((f'etcd://me:secret{c}x@a', 'password_file') for c in 'x/?#'),
        ('etcd://a?user=me&password=secret', 'password_file'),
        ('etdc://me:secret@a', 'the schemes are'),
        *((f'etcd://{hosts}', 'HOST') for hosts in ('', 'a,', 'a:99999', 'https://a', 'a..b')),
        ('etcd://a/registry', 'other clusters'),
        ('etcd://a?cacert=x', "no parameter 'cacert'"),
        ('etcd://a?cert=x', 'needs the parameter ca'),
        ('etcd://a?compact=yes', 'auto, always or never'),
        ('etcd://a?deadline_s=nan', 'positive number'),
    ],
)
def test_a_wrong_url_is_explained_without_its_password(url, complaint):
    with pytest.raises(ValueError, match=complaint) as refusal:
        open_storage(url, Env.real())
    assert 'secret' not in str(refusal.value)


async def test_a_count_transfers_no_values_and_a_read_does(monkeypatch):
    asked = []

    async def call(_path, request, **_options):
        asked.append(pb.RangeRequest.FromString(request).count_only)
        return pb.RangeResponse(count=3).SerializeToString()

    client = open_storage('etcd://127.0.0.1', Env.real()).client
    monkeypatch.setattr(client, 'call', call)
    assert await client.count(b'a', b'b') == (await client.range(b'a', b'b')).total == 3
    assert asked == [True, False]


async def test_a_list_may_take_a_minute_and_the_read_of_one_key_may_not(monkeypatch):
    waits_s = []

    async def call(_path, _request, *, patience_s):
        waits_s.append(patience_s)
        return pb.RangeResponse(count=1, kvs=[{'key': b'/registry/pods/a'}]).SerializeToString()

    storage = open_storage('etcd://127.0.0.1', Env.real())
    storage.keyspace.state = State(uid='u')
    monkeypatch.setattr(storage.client, 'call', call)
    await storage.list('/registry/pods/')
    await storage.get('/registry/pods/a')
    list_s, get_s = waits_s
    assert get_s < 60 <= list_s
