"""What a client gets from a proxy that has no room for its connection."""

import socket

import pytest

from kingress.proxy.server import _refuse
from kingress.routing.table import PortSite


@pytest.mark.parametrize(
    ('site', 'answer'),
    [
        pytest.param(PortSite(), b'HTTP/1.1 503', id='http'),
        pytest.param(PortSite(certificates={}), b'', id='https'),
        pytest.param(PortSite(stream=object()), b'', id='tcp'),
        pytest.param(PortSite(streams={b'db.test': object()}), b'', id='tls'),
    ],
)
def test_only_a_client_of_plain_http_is_told_why_it_is_closed(site, answer):
    client, accepted = socket.socketpair()
    with client:
        _refuse(accepted, site, 10)
        assert client.recv(12) == answer
