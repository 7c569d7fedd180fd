"""Which refused connections of an operator were meant for its cluster."""

import pytest

from kubeling.finder.running.recorder import Recorder


@pytest.mark.parametrize(
    ('address', 'is_in_cluster'),
    [('238.96.0.5:80', True), ('127.96.0.5:80', True), ('238.96.0.10:53', False), ('127.0.0.1:80', False)],
)
def test_the_addresses_of_pods_and_services_are_in_the_cluster(address, is_in_cluster):
    assert Recorder._is_in_cluster(None, address) is is_in_cluster
