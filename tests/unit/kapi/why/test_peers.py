"""Whether the peers of a network policy include a built-in part."""

import pytest

from kapi.why.peers import include


@pytest.mark.parametrize(('cidr', 'included'), [('127.0.0.0/8', True), ('127.0.0.0/99', False)])
async def test_an_ip_block_includes_a_pod_only_if_its_range_is_valid(cidr, included):
    peers = [({}, {'ipBlock': {'cidr': cidr}})]
    assert await include(None, peers, {'status': {'podIP': '127.0.0.1'}}) is included
