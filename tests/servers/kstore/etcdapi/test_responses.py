"""The fields of responses that are encoded or computed without etcd's libraries."""

import google_crc32c

from kstore.etcdfile.rows import version_row
from tests.support.kstore.etcdapi.simulated import simulated


@simulated()
async def test_a_hash_covers_the_writes_up_to_its_revision_and_of_compacted_ones_those_that_are_current(store):
    etcd = await store.etcd()
    for key in (b'a', b'a', b'b', b'a'):
        await etcd.call('KV/Put', key=key)
    await etcd.call('KV/DeleteRange', key=b'a', range_end=b'c')
    assert (await etcd.call('Maintenance/HashKV')).compact_revision == -1
    await etcd.call('KV/Compact', revision=3)
    second_a, first_b, third_a = (
        (0, (b'a', b'', 2, 3, 2, 0)),
        (0, (b'b', b'', 4, 4, 1, 0)),
        (0, (b'a', b'', 2, 5, 3, 0)),
    )
    deletions = [(sub, (key, b'', 0, 6, 0, 0)) for sub, key in enumerate((b'a', b'b'))]
    without_keys = [second_a, first_b, third_a, *deletions]  # etcd then counts all that the compaction has left
    for revision, versions in ((4, [second_a, first_b]), (5, [first_b, third_a]), (0, without_keys)):
        found = await etcd.call('Maintenance/HashKV', revision=revision)
        assert found.hash == google_crc32c.value(b'key' + b''.join(b''.join(version_row(one)) for one in versions))
        assert (found.header.revision, found.compact_revision) == (6, 3)


@simulated()
async def test_a_transaction_says_which_branch_ran_and_has_the_result_of_each_operation(store):
    etcd = await store.etcd()
    steps = [{'request_put': {'key': b'a', 'value': b'1'}}, {'request_range': {'key': b'a'}}]
    for succeeded in (True, False):
        done = await etcd.call('KV/Txn', compare=[{'key': b'a', 'version': 0}], success=steps, failure=steps)
        put, read = done.responses
        assert (done.succeeded, put.WhichOneof('response')) == (succeeded, 'response_put')
        assert read.response_range.kvs[0].value == b'1'


@simulated()
async def test_keys_come_without_values_on_request_and_events_have_their_type(store):
    etcd = await store.etcd()
    await etcd.call('KV/Put', key=b'a', value=b'1')
    [kv] = (await etcd.call('KV/Range', key=b'a', range_end=b'b', keys_only=True)).kvs
    assert (kv.key, kv.value, kv.mod_revision) == (b'a', b'', 2)
    await etcd.call('KV/DeleteRange', key=b'a')
    stream = etcd.stream('Watch/Watch')
    stream.send(create_request={'key': b'a', 'start_revision': 2})
    await stream.read()
    put, deletion = (await stream.read()).events
    assert (put.type, deletion.type) == (put.PUT, put.DELETE)
