"""Seeded transactions that read and write more than one event-loop iteration, or one result in the log, can hold."""

import random
from collections.abc import Iterator

from kcore.etcd import messages as pb
from tests.support.kstore.etcdapi.differential.requests import Fields

SMALL_KEYS = 20 * 128
BIG_KEYS = 6
BIG_BYTES = 1_000_000
BIG = {'key': b'big/', 'range_end': b'big0'}


def transactions(rng: random.Random, count: int) -> Iterator[Fields]:
    """Fill the store, and then read long ranges before, between and after writes to them."""
    for first in range(0, SMALL_KEYS, 128):
        yield {'success': [_put(rng, number) for number in range(first, first + 128)]}
    for _ in range(count):
        yield _mixed(rng)
    for number in range(BIG_KEYS):
        yield {'success': [{'request_put': {'key': b'big/%d' % number, 'value': rng.randbytes(BIG_BYTES)}}]}
    read = {'request_range': BIG}
    delete = {'request_delete_range': BIG}
    yield {'success': [read], 'failure': [delete]}
    yield {'success': [read, delete, read]}
    yield {'success': [{'request_delete_range': {'key': b'small/', 'range_end': b'small0', 'prev_kv': True}}]}


def _key(number: int) -> bytes:
    return b'small/%05d' % number


def _put(rng: random.Random, number: int) -> Fields:
    return {'request_put': {'key': _key(number), 'value': rng.randbytes(6)}}


def _read(rng: random.Random) -> Fields:
    fields = {'key': _key(rng.randrange(200)), 'range_end': b'small0', 'limit': rng.choice([0, 1, 7, 300])}
    fields |= rng.choice([{}, {}, {'count_only': True}, {'keys_only': True}, {'min_mod_revision': 1}])
    if rng.random() < 0.5 and 'keys_only' not in fields:
        fields['sort_target'] = rng.choice([pb.RangeRequest.KEY, pb.RangeRequest.VALUE])
        fields['sort_order'] = rng.choice([pb.RangeRequest.ASCEND, pb.RangeRequest.DESCEND])
    return {'request_range': fields}


def _mixed(rng: random.Random) -> Fields:
    """Puts are of the upper half of the keys and deletes of the lower, because one key may not get both."""
    start = rng.randrange(SMALL_KEYS // 2 - 20)
    delete = {'request_delete_range': {'key': _key(start), 'range_end': _key(start + 20)}}
    puts = [_put(rng, number) for number in rng.sample(range(SMALL_KEYS // 2, SMALL_KEYS), rng.choice([1, 100]))]
    steps = [*puts, _read(rng), _read(rng), {'request_txn': {'success': [delete, _read(rng)]}}]
    rng.shuffle(steps)
    compare = {'key': b'small/', 'range_end': b'small0', 'result': pb.Compare.LESS, 'version': rng.choice([2, 99, 99])}
    return {'compare': [compare], 'success': steps, 'failure': [_read(rng)]}
