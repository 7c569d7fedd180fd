"""Pod addresses and the image catalogue."""

from pathlib import Path

import pytest

from kcore.env import Env
from kcore.ip import ip_ranges
from knode.images.store import ImageStore
from knode.node.addresses import AddressPool
from knode.node.errors import ImageError, InvalidImageName, NoAddress

find = ImageStore(Env.real(), Path('/no/such')).find
"""The image look-up of a node that asks no registry."""


def test_each_pod_has_one_address_of_the_range():
    pool = AddressPool()
    with pytest.raises(NoAddress):
        pool.take('a')
    pool.set_cidr('127.64.3.0/29')
    assert [pool.take(u) for u in 'abca'] == ['127.64.3.2', '127.64.3.3', '127.64.3.4', '127.64.3.2']


def test_addresses_are_reused_as_late_as_possible_and_adopted_ones_are_kept():
    pool = AddressPool()
    pool.set_cidr('127.64.3.0/29')
    pool.adopt('old', '127.64.3.3')
    assert pool.take('a') == '127.64.3.2'
    pool.release('a')
    assert [pool.take(u) for u in 'bcd'] == ['127.64.3.4', '127.64.3.5', '127.64.3.6']
    assert pool.take('e') == '127.64.3.2'
    with pytest.raises(NoAddress, match='no address left'):
        pool.take('f')


def test_postponed_addresses_come_last_and_only_once():
    pool = AddressPool()
    pool.postpone(['127.64.3.2', '127.64.3.4', '127.0.0.1'])
    pool.set_cidr('127.64.3.0/29')
    assert [pool.take(u)[-1] for u in 'abcde'] == [*'35624']


def test_a_pod_gets_an_address_even_if_all_are_postponed():
    pool = AddressPool()
    pool.set_cidr('127.64.3.0/30')
    pool.postpone(['127.64.3.2'])
    assert pool.take('a') == '127.64.3.2'


@pytest.mark.parametrize(
    'name', ['busybox', 'busybox:1.36', 'docker.io/library/busybox:1', 'registry.k8s.io/pause:3.9', 'nginx']
)
def test_well_known_names_resolve_with_any_tag(name):
    assert find(name).reference == name


@pytest.mark.parametrize('name', ['nosuch', 'example.com/acme/nginx:1', 'host:/no/such/file'])
def test_an_unknown_image_is_not_found(name):
    with pytest.raises(ImageError, match='not found'):
        find(name)


@pytest.mark.parametrize('name', ['UPPER', 'a b', 'py://nofunction', 'host:relative', ''])
def test_an_invalid_image_reference_is_refused_as_invalid(name):
    with pytest.raises(InvalidImageName):
        find(name)


def test_host_programs_and_python_functions_resolve_to_their_commands():
    assert find('host:/bin/sh').entrypoint == ('/bin/sh',)
    assert find('py://a.b:c').entrypoint[-1] == 'a.b:c'


@pytest.mark.parametrize(('cidrs', 'node'), [('10.244.3.0/24', ''), ('10.244.3.0/24,fd00:0:0:3::/64', '10.244.3.1')])
def test_a_private_node_has_an_address_only_with_a_pod_range_in_each_range_of_the_cluster(cidrs, node):
    pool = AddressPool()
    pool.private = tuple(ip_ranges('10.244.0.0/16,fd00::/56'))
    pool.set_cidr(cidrs)
    assert pool.node == node
