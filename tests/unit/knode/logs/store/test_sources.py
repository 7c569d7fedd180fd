"""What the store keeps of a log's files while they rotate, and after they have gone."""

import pytest


@pytest.mark.parametrize(('left', 'is_kept'), [('0.log', True), ('0.log.1', True), ('0.log.2', True), ('other', False)])
async def test_the_cursor_of_a_log_stays_as_long_as_one_of_its_files(node, left, is_kept):
    node.print('hello')
    assert await node.lines() == ['hello']
    store = node.collector.store
    path = node.root / 'pods/a/logs/main/0.log'
    path.rename(path.with_name(left))
    store.drop_cursors(node.root / 'pods')
    assert bool(store.cursor(path).file) == is_kept
