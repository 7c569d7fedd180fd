"""Addresses and ranges of both families."""

import pytest

from kcore import ip
from kcore.ip import IPV4, IPV6, Family


@pytest.mark.parametrize(('text', 'family', 'other'), [('10.1.2.3', IPV4, IPV6), ('2001:db8::1', IPV6, IPV4)])
def test_a_family_takes_only_its_own_addresses(text: str, family: Family, other: Family) -> None:
    assert ip.family_of(text) is family
    assert family.is_address(text)
    assert not other.is_address(text)
    assert family.unpack(family.pack(text)) == text
    assert ip.ip_address(family.pack(text)) == family.address(text)
    with pytest.raises(ValueError, match=text):
        other.range(text)


@pytest.mark.parametrize('text', ['', '127.1', '010.0.0.1', 'fe80::1%eth0', '[::1]', 'localhost'])
def test_what_go_does_not_read_is_no_address(text: str) -> None:
    assert ip.parse_ip(text) is None


def test_a_cidr_needs_a_length_and_may_have_bits_beyond_it() -> None:
    assert str(ip.parse_cidr('10.1.2.3/8')) == '10.0.0.0/8'
    assert [ip.parse_cidr(text) for text in ('10.0.0.0', '10.0.0.0/255.0.0.0', '10.0.0.0/33')] == [None] * 3


def test_a_range_covers_no_wider_range_and_none_of_the_other_family() -> None:
    parts = ['0.0.0.0/8', '0.1.0.0/16', '0.0.0.0/7', '1.0.0.0/8', '::/120']
    assert [part for part in parts if ip.covers(ip.ip_range('0.0.0.0/8'), ip.ip_range(part))] == parts[:2]


def test_only_a_mapped_address_is_unmapped() -> None:
    texts = ('::ffff:0.0.0.0', '::1', '10.0.0.1')
    assert [str(ip.unmapped(ip.ip_address(text))) for text in texts] == ['0.0.0.0', '::1', '10.0.0.1']


@pytest.mark.parametrize(('host', 'text'), [('::1', '[::1]:80'), ('10.0.0.1', '10.0.0.1:80'), ('web', 'web:80')])
def test_host_and_port_are_joined_and_split(host: str, text: str) -> None:
    assert ip.join_address(host, 80) == text
    assert ip.split_address(text) == (host, 80)
