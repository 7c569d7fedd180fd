"""What the reader of bbolt's files accepts and refuses, and which of their rows make a store."""

import io
import struct

import pytest

from kcore.etcd import messages as pb
from kstore.errors import Corrupt
from kstore.etcdfile import bolt, keyvalues, rows
from kstore.etcdfile.bolt import PAGE_BYTES, BoltWriter, Page, Reader

ROW = b'key', b'value'
ROOT = 4
"""The last page of a file with one small bucket. It names the buckets."""


def file_of(buckets):
    writer = BoltWriter()
    body = b''.join(page.encode() for page in writer.body(buckets))
    return writer.head() + body


def reader_of(buckets):
    return Reader(io.BytesIO(file_of(buckets)))


def with_bucket(value, *, flags=1, pages=1):
    """A file whose root has this value for the bucket `b`."""
    root = Page(ROOT, pages, [(b'b', value)], is_branch=False, flags=flags).encode()
    return Reader(io.BytesIO(file_of({b'b': [ROW]})[: ROOT * PAGE_BYTES] + root))


def inline(*held):
    """The value of a bucket whose only leaf follows in place, as bbolt writes a small one."""
    return bytes(16) + Page(0, 1, list(held), is_branch=False, flags=0).encode()[: 16 + 24 * len(held)]


@pytest.mark.parametrize('held', [[], [ROW], [ROW, (b'kez', b'value')]])
def test_a_bucket_inside_its_parents_page_is_read(held):
    reader = with_bucket(inline(*held))
    assert list(reader.rows(b'b')) == held
    assert reader.last_key(b'b') == (held[-1][0] if held else None)


@pytest.mark.parametrize(
    ('value', 'options', 'why'),
    [
        (inline(ROW), {'flags': 0}, 'b is no bucket'),
        (struct.pack('<QQ', 3, 0)[:-1], {}, 'b is no bucket'),
        (inline(ROW)[:-1], {}, 'overlap, or leave it'),
        (inline(ROW)[:47], {}, r'the page at byte \d+ is damaged'),
        (inline(ROW), {'pages': 2}, 'page 4 is damaged'),
        (struct.pack('<QQ', 1, 0), {}, 'it has no page 1'),
        (struct.pack('<QQ', 5, 0), {}, 'it has no page 5'),
    ],
    ids=['no flag', 'short header', 'short row', 'short table', 'overflow', 'meta page', 'beyond the end'],
)
def test_a_bucket_that_leaves_its_bounds_is_refused(value, options, why):
    with pytest.raises(Corrupt, match=why):
        list(with_bucket(value, **options).rows(b'b'))


def test_a_tree_is_read_down_to_the_limit_of_its_depth(monkeypatch):
    written = [(b'%d' % n, bytes(3_000)) for n in range(4)]
    reader = reader_of({b'b': written})
    monkeypatch.setattr(bolt, 'DEPTH_MAX', 1)
    assert list(reader.rows(b'b')) == written
    monkeypatch.setattr(bolt, 'DEPTH_MAX', 0)
    with pytest.raises(Corrupt, match='its tree has a loop'):
        list(reader.rows(b'b'))


def test_the_database_of_another_program_is_refused():
    with pytest.raises(Corrupt, match="not etcd's"):
        rows.contents(reader_of({b'keys': [ROW]}))


def test_a_database_without_writes_is_at_the_first_revision():
    found = rows.contents(reader_of({b'key': []}))
    assert (found.revision, found.compacted, list(found.versions)) == (1, 0, [])


@pytest.mark.parametrize(
    'versions',
    [
        [(0, (b'a', b'v', 2, 2, 1, 0)), (0, (b'a', b'', 0, 2, 0, 0))],
        [(0, (b'a', b'v', 3, 2, 1, 0))],
        [(0, (b'a', b'v', 0, 2, 1, 0))],
    ],
    ids=['a put and a deletion in one place', 'created later', 'never created'],
)
def test_a_write_that_etcd_cannot_have_made_is_refused(versions):
    found = rows.contents(reader_of({b'key': map(rows.version_row, versions)}))
    with pytest.raises(Corrupt, match='the row of revision 2 is malformed'):
        list(found.versions)


def test_a_write_without_a_key_is_refused():
    place, _ = rows.version_row((0, (b'a', b'v', 2, 2, 1, 0)))
    value = pb.KeyValue(create_revision=2, mod_revision=2, version=1).SerializeToString()
    with pytest.raises(Corrupt, match='the row of revision 2 is malformed'):
        list(rows.contents(reader_of({b'key': [(place, value)]})).versions)


def test_the_last_key_is_found_before_a_leaf_that_deletions_have_emptied():
    data = bytearray(file_of({b'b': [(b'%d' % n, bytes(3_000)) for n in range(4)]}))
    data[5 * PAGE_BYTES + 10] = 0  # the number of elements in the second leaf
    reader = Reader(io.BytesIO(data))
    assert [key for key, _ in reader.rows(b'b')] == [b'0', b'1']
    assert (reader.last_key(b'b'), reader.last_key(b'absent')) == (b'1', None)


@pytest.mark.parametrize(
    ('offset', 'byte', 'why'),
    [(0, 4, 'page 3 is damaged'), (8, 4, 'is damaged'), (16, 1, 'holds another bucket'), (20, 15, 'overlap')],
    ids=['another number', 'another kind', 'a bucket for a row', 'a key inside the table'],
)
def test_a_leaf_with_a_wrong_header_or_element_is_refused(offset, byte, why):
    data = bytearray(file_of({b'b': [ROW]}))
    data[3 * PAGE_BYTES + offset] = byte
    with pytest.raises(Corrupt, match=why):
        list(Reader(io.BytesIO(data)).rows(b'b'))


@pytest.mark.parametrize('keys', [(b'a', b'a'), (b'b', b'a')])
def test_rows_whose_keys_do_not_ascend_are_refused(keys):
    with pytest.raises(Corrupt, match='out of order'):
        list(reader_of({b'b': [(key, b'') for key in keys]}).rows(b'b'))


@pytest.mark.parametrize(
    'kv', [(b'a', b'v', 2, 3, 1, 0), (b'a', b'v', 2, 2, 0, 0), (b'a', b'v', 2, 2, rows.REVISION_MAX, 0)]
)
def test_a_put_of_another_revision_than_its_row_or_with_an_impossible_version_is_refused(kv):
    place, _ = rows.version_row((0, (b'a', b'v', 2, 2, 1, 0)))
    with pytest.raises(Corrupt, match='the row of revision 2 is malformed'):
        list(rows.contents(reader_of({b'key': [(place, keyvalues.encode(kv))]})).versions)


def test_the_mark_of_a_bumped_revision_sets_the_revision_and_is_no_write():
    written = (0, (b'a', b'v', 2, 2, 1, 0))
    mark, _ = rows.version_row((0, (b'a', b'v', 2, 1_000, 1, 0)))
    found = rows.contents(reader_of({b'key': [rows.version_row(written), (mark, b'')]}))
    assert (found.revision, list(found.versions)) == (1_000, [written])
