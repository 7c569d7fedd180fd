"""The messages that are encoded without the protobuf library have its bytes, and long batches are split rightly."""

import itertools
import random
from types import SimpleNamespace

import pytest

from kcore.etcd import messages as pb
from kstore.etcdapi import watchers
from kstore.etcdapi.translation import key_value
from kstore.etcdfile import keyvalues

NUMBERS = [0, *((1 << bits) + step for bits in (1, 7, 14, 21, 28, 35, 62) for step in (-1, 0, 1))]


def test_a_key_value_has_the_bytes_of_the_library():
    rng = random.Random(1)
    sizes = [1, 127, 128, 16_383, 16_384, 70_000]
    for _ in range(3_000):
        lease = rng.choice([*NUMBERS, -1, -(1 << 63)])
        fields = (bytes(rng.choice(sizes)), bytes(rng.choice([0, *sizes])), *rng.choices(NUMBERS, k=3), lease)
        assert keyvalues.encode(fields) == key_value(fields).SerializeToString(), fields[2:]


def test_the_table_of_varints_does_not_grow_with_large_numbers():
    before = len(keyvalues.VARINTS)
    assert [keyvalues.VARINTS[1 << bits][-1] for bits in (14, 21, 28)] == [1, 1, 1]
    assert len(keyvalues.VARINTS) == before


@pytest.mark.parametrize('seed', range(20))
def test_a_long_batch_is_split_between_revisions_into_full_responses(seed, monkeypatch):
    monkeypatch.setattr(watchers, 'FRAGMENT_BYTES', 200)
    rng = random.Random(seed)
    revisions = sorted(rng.choices(range(2, 2 + rng.randint(1, 30)), k=40))
    kvs = [{'mod_revision': revision, 'value': bytes(rng.choice([1, 30, 30, 300]))} for revision in revisions]
    events = [pb.WatchResponse(events=[{'kv': kv}]).SerializeToString() for kv in kvs]
    api = SimpleNamespace(header_field=lambda at: pb.WatchResponse(header={'revision': at}).SerializeToString())

    wanted = [[]]
    for _, group in itertools.groupby(zip(revisions, events, strict=True), key=lambda pair: pair[0]):
        revision = list(group)
        if wanted[-1] and sum(len(event) for _, event in wanted[-1] + revision) > 200:
            wanted.append([])
        wanted[-1] += revision
    headers = [*(part[-1][0] for part in wanted[:-1]), 99]

    assert watchers.EventBatch(api, events, 99).responses == [
        api.header_field(at) + b''.join(event for _, event in part) for at, part in zip(headers, wanted, strict=True)
    ]


@pytest.mark.parametrize(('spare', 'counts'), [(0, [2, 1]), (-1, [1, 1, 1])])
def test_a_large_revision_is_sent_in_fragments_that_are_as_full_as_the_limit_allows(spare, counts, monkeypatch):
    event = pb.WatchResponse(events=[{'kv': {'mod_revision': 2, 'value': bytes(50)}}]).SerializeToString()
    monkeypatch.setattr(watchers, 'FRAGMENT_BYTES', 2 * len(event) + spare)
    batch = watchers.EventBatch(SimpleNamespace(header_field=lambda at: b''), [event] * 3, 2)
    *first, last = responses = [pb.WatchResponse.FromString(fragment) for fragment in batch.fragments]
    assert [len(response.events) for response in responses] == counts
    assert all(response.fragment for response in first)
    assert not last.fragment
