"""Tables of what machines give containers."""

import json

from kcore.contracts.capabilities import CAPABILITIES_ANNOTATION
from kubeling.cluster.reports.capabilities import tables


def node(name, *rows):
    notes = {CAPABILITIES_ANNOTATION: json.dumps(rows)} if rows else {}
    return {'metadata': {'name': name, 'annotations': notes}}


ROW = ('users', 'one for each container', 'apt install uidmap')


def test_nodes_with_equal_capabilities_share_a_table_and_one_that_reports_none_has_no_table():
    [table] = tables([node('a', ROW), node('b', ROW), node('c')])
    assert [line.split('   ')[0] for line in table.splitlines()] == ['CONTAINERS', 'users']
    assert table.endswith('apt install uidmap')


def test_capability_tables_of_different_machines_name_their_nodes():
    found = tables([node('a', ROW), node('b', ('users', "the machine's", ''))])
    assert [table.splitlines()[0] for table in found] == ['a:', 'b:']
