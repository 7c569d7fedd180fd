"""The quick check of the tables' file proves a sound file, and none in which one field of LMDB's is wrong.

The offsets are those of `MDB_meta`, `MDB_db`, `MDB_page` and `MDB_node` in mdb.c.
"""

import mmap
import struct

import lmdb
import pytest

from kstore.engine import rows
from kstore.engine.pages import verified_digests

PAGE = min(mmap.PAGESIZE, 1 << 15)
FREE_TREE = 40
MAIN_TREE = 88
TREE = {'page size': 0, 'flags': 4, 'depth': 6, 'branches': 8, 'leaves': 16, 'overflows': 24, 'entries': 32, 'root': 40}


class Tables:
    """A file with one table of two levels, one large value, and free pages. Its fields are offsets in the file."""

    def __init__(self, directory):
        with lmdb.open(str(directory), max_dbs=1, sync=False) as env:
            small = [(b'%04d' % n, bytes(PAGE // 8)) for n in range(30)]
            self.digest = 0
            for batch in (small, [(b'big', bytes(2 * PAGE))]):
                with env.begin(write=True) as txn:
                    self.digest += rows.change(txn, env.open_db(b'table', txn), batch)
        self.data = (directory / 'data.mdb').read_bytes()
        self.meta = max(0, PAGE, key=lambda page: self.read('Q', page + 144))
        self.free = self.meta + FREE_TREE
        self.main = self.meta + MAIN_TREE
        self.free_node = self.node(self.root(self.free), 0)
        self.free_list = self.free_node + 16
        self.table_node = self.node(self.root(self.main), 0)
        self.table = self.table_node + 8 + len(b'table')
        self.branch = self.root(self.table)
        self.separator = self.node(self.branch, 1)
        self.leaf = self.read('I', self.node(self.branch, 0)) * PAGE
        self.row = self.node(self.leaf, 0)
        last_leaf = self.read('I', self.node(self.branch, -1)) * PAGE
        self.big_row = self.node(last_leaf, -1)
        self.overflow = self.read('Q', self.big_row + 8 + len(b'big')) * PAGE

    def read(self, kind, at):
        return struct.unpack_from(f'<{kind}', self.data, at)[0]

    def root(self, tree):
        return self.read('Q', tree + TREE['root']) * PAGE

    def node(self, page, index):
        count = (self.read('H', page + 12) - 16) // 2
        return page + self.read('H', page + 16 + 2 * (index % count))

    def changed(self, at, difference):
        """The file with a number added to the 16 bits at an offset."""
        return self.data[:at] + struct.pack('<H', (self.read('H', at) + difference) % 65536) + self.data[at + 2 :]


@pytest.fixture(scope='module')
def tables(tmp_path_factory):
    return Tables(tmp_path_factory.mktemp('tables'))


@pytest.fixture
def check(tmp_path):
    def check(data):
        (tmp_path / 'data.mdb').write_bytes(data)
        return verified_digests(tmp_path / 'data.mdb')

    return check


def test_a_sound_file_is_proven_with_the_digest_of_its_rows(tables, check):
    assert check(tables.data) == {b'table': tables.digest}
    assert check(tables.data[:-1]) is None


def test_a_wrong_field_in_the_record_of_a_tree_is_noticed(tables, check):
    trees = {'free': tables.free, 'main': tables.main, 'table': tables.table}
    faults = {(tree, field): at + offset for tree, at in trees.items() for field, offset in TREE.items()}
    assert [fault for fault, at in faults.items() if check(tables.changed(at, 1)) is not None] == []


def test_a_wrong_field_in_a_page_or_a_node_is_noticed(tables, check):
    faults = {
        'magic': (tables.meta + 16, 1),
        'transaction in the other meta page': (tables.meta + 144, 1),
        'last page too high': (tables.meta + 136, 1),
        'last page too low': (tables.meta + 136, -1),
        'number of a leaf': (tables.leaf, 1),
        'kind of a leaf': (tables.leaf + 10, 1),
        'odd start of free space': (tables.leaf + 12, 1),
        'free space that ends before its start': (tables.leaf + 14, -tables.read('H', tables.leaf + 14)),
        'row in free space': (tables.leaf + 14, 2),
        'flags of a row': (tables.row + 4, 2),
        'value of a row': (tables.row + 20, 1),
        'flags of a large row': (tables.big_row + 4, 2),
        'size of a large row': (tables.big_row + 2, 1000),
        'separator too high': (tables.separator + 10, 1 << 8),
        'separator too low': (tables.separator + 10, -(1 << 8)),
        'separator beyond its page': (tables.separator + 6, PAGE),
        'child beyond the file': (tables.separator, 1000),
        'number of an overflow page': (tables.overflow, 1),
        'kind of an overflow page': (tables.overflow + 10, 1),
        'too few overflow pages': (tables.overflow + 12, -1),
        'flags of a table': (tables.table_node + 4, -2),
        'free pages of a later transaction': (tables.free_node + 8, 1000),
        'count of free pages': (tables.free_list, 1),
        'free page that is in use': (
            tables.free_list + 8,
            tables.branch // PAGE - tables.read('H', tables.free_list + 8),
        ),
    }
    assert [fault for fault, change in faults.items() if check(tables.changed(*change)) is not None] == []
