"""Ranges and published ports of a private cluster."""

import contextlib
import random

import pytest

from kcore.contracts.private import PrivateRanges, PublishedPort, check_ranges, on_machine
from kcore.ip import ip_ranges


def test_a_published_port_is_on_localhost_and_tcp_unless_it_says_otherwise():
    assert PublishedPort.parse('8080:80') == ('127.0.0.1', 8080, 80, 'TCP')
    assert PublishedPort.parse('0.0.0.0:5353:53/udp') == ('0.0.0.0', 5353, 53, 'UDP')


@pytest.mark.parametrize('text', ['', '80', '0:80', '80:65536', '1.2.3:1:2', 'localhost:1:2', '1:2/sctp', '1:2\n'])
def test_an_invalid_published_port_is_refused(text):
    with pytest.raises(ValueError, match=r'is not \[IP:\]PORT:PORT|4 octets'):
        PublishedPort.parse(text)


def test_random_text_is_a_valid_published_port_or_a_value_error():
    rng = random.Random(1)
    for _ in range(2000):
        with contextlib.suppress(ValueError):
            found = PublishedPort.parse(
                ''.join(rng.choices([':', ':', '.', '0', '80', '99999', '/udp', '1.2.3.4'], k=4))
            )
            assert 0 < min(found.port, found.target) <= max(found.port, found.target) < 65536


@pytest.mark.parametrize(
    ('pods', 'services', 'why'),
    [
        ('127.64.0.0/16', '10.96.0.0/16', 'reserved'),
        ('10.0.0.0/16', '241.0.0.0/16', 'reserved'),
        ('10.0.0.0/8', '172.16.0.0/16', '/16 to'),
        ('10.96.0.0/16', '10.96.0.0/12', 'overlap'),
    ],
)
def test_ranges_that_the_nodes_cannot_serve_are_refused(pods, services, why):
    with pytest.raises(ValueError, match=why):
        check_ranges(pods, services)


def test_the_ingress_recovers_a_pods_address_from_its_loopback_address():
    ranges = PrivateRanges(['172.20.16.0/20', '10.96.0.0/16'])
    assert ranges.true_client(on_machine('172.20.17.5', ip_ranges('172.20.16.0/20'))) == '172.20.17.5'
    for other in ('127.0.0.1', '127.255.255.2', '192.0.2.1'):
        assert ranges.true_client(other) == other
    assert PrivateRanges().true_client('127.255.1.1') == '127.255.1.1'
