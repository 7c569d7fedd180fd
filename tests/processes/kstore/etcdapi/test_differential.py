"""The short form of the differential test."""

import pytest

from tests.support.kstore.etcdapi.differential.__main__ import compare


@pytest.mark.needs('etcd')
async def test_etcd_and_our_store_give_the_same_answers_and_events():
    counts = await compare(['etcd'], 1500, seed=1)
    assert counts['watch events'] > 500
    assert sum(what.startswith('refused') for what in counts) > 10
    assert counts['restarts'] == 2
    assert counts['large transactions'] > 30
    assert min(counts['served for a user'], counts['refused: etcdserver: permission denied']) > 20
