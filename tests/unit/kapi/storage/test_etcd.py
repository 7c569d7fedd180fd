"""The message for a wrong URL of etcd, what a count or a list asks of it, and a write whose reply is lost."""

import pytest

from kapi.storage.etcd.keyspace import KeyspaceState
from kapi.storage.etcd.messages import TXN, KeyChange, KeyValue, pb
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
    storage.keyspace.state = KeyspaceState(uid='u')
    monkeypatch.setattr(storage.client, 'call', call)
    await storage.list('/registry/pods/')
    await storage.get('/registry/pods/a')
    list_s, get_s = waits_s
    assert get_s < 60 <= list_s


@pytest.mark.parametrize(('writers', 'revision'), [(['we'], 5), (['other', 'we', 'other'], 6), (['other'] * 2, None)])
async def test_after_a_lost_reply_the_history_tells_whether_the_write_took_effect(monkeypatch, writers, revision):
    marks = {'other': b'other'}

    async def call(path, request, *, on_doubt=None, **_options):
        if path == TXN:
            marks['we'] = pb.TxnRequest.FromString(request).success[-1].request_put.value
            on_doubt()
            return pb.TxnResponse(succeeded=False).SerializeToString()
        last = 4 + len(writers)
        head_and_state = [{'mod_revision': last}, {'mod_revision': storage.keyspace.floor}]
        return pb.RangeResponse(header={'revision': last}, kvs=head_and_state).SerializeToString()

    async def watch(key, *_):
        yield [KeyChange(KeyValue(key, marks[who], at, 1), None) for at, who in enumerate(writers, 5)]
        raise AssertionError('the write waits for a change that may never come')

    storage = open_storage('etcd://127.0.0.1', Env.real())
    monkeypatch.setattr(storage.client, 'call', call)
    monkeypatch.setattr(storage.client, 'watch', watch)
    assert await storage.keyspace.commit(b'') == revision
