"""Keys on both sides of the longest that the tables store as it is."""

import pytest

from kstore.engine.draft import Draft
from kstore.engine.layers import Engine, Table
from kstore.engine.longkeys import STORED_BYTES_MAX
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.mvcc.select import key_of
from kstore.wire import pack

KEYS = [b'k' * size for size in (1, STORED_BYTES_MAX, STORED_BYTES_MAX + 1)]


@pytest.mark.parametrize('in_draft', [False, True])
@pytest.mark.parametrize('in_batch', [False, True])
async def test_every_way_of_writing_stores_a_key_where_a_restarted_member_finds_it(in_draft, in_batch):
    image = SimulatedDisk()
    engine = Engine(MemoryBackend(image))
    tables = Draft(engine) if in_draft else engine
    if in_batch:
        tables.update(Table.KEYS, dict.fromkeys(KEYS, b'v'))
    else:
        for key in KEYS:
            tables.put(Table.KEYS, key, b'v')
    assert [tables.get(Table.KEYS, key) for key in KEYS] == [b'v'] * 3
    if in_draft:
        assert list(engine.scan(Table.KEYS)) == []
        tables.commit()
    await engine.flush(1)
    assert sorted(image.tables[Table.KEYS]) == KEYS[:2]
    restarted = Engine(MemoryBackend(image))
    assert [restarted.get(Table.KEYS, key) for key in KEYS] == [b'v'] * 3
    assert [key for key, _ in restarted.scan(Table.KEYS)] == KEYS


@pytest.mark.parametrize('size', [1, 255, 256, 65_535, 65_536])
def test_a_key_of_any_length_is_read_from_its_record(size):
    key = b'k' * size
    assert key_of(b'head' + pack((key, b'value', 1, 1, 1, 0)), 4) == key
