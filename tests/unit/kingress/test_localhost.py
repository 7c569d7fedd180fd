"""The two ports of localhost, at which every host also has a name in `.localhost`."""

from types import SimpleNamespace

import pytest

from kingress.plan import localhost
from kingress.routing import filters
from kingress.routing.messages import Request
from kingress.routing.table import PortSite


def paths(name):
    """The rules of a host, which answer every path with its name."""
    return SimpleNamespace(find=lambda path, request: name)


def served(port):
    """The sites of an ingress by address, and its own site of HTTP."""
    listeners = {
        b'': {b'': paths('default'), b'shop.test': paths('shop'), b'a': paths('a'), b'a.localhost': paths('own')}
    }
    plain = PortSite(listeners, deep=False)
    secure = PortSite(listeners, {b'': 'fallback', b'shop.test': 'certificate'}, deep=False)
    secure.streams = {b'db.test': 'stream'}
    secure.verifiers = {b'shop.test': 'verifier'}
    plan = SimpleNamespace(localhost_port=port, sites={'TCP': {}})
    localhost.serve(plan, plain, secure, lambda port: port + 20_000)
    return plan.sites['TCP'], plain


def test_localhost_is_not_served_without_a_port():
    assert served(0)[0] == {}


def test_a_host_has_both_names_on_localhost_and_only_its_own_elsewhere():
    sites, elsewhere = served(8000)
    assert [*sites] == [('127.0.0.1', 8000), ('127.0.0.1', 8001)]
    assert elsewhere.find(b'shop.test.localhost', b'', b'/') == 'default'
    wanted = {b'shop.test': 'shop', b'shop.test.localhost': 'shop', b'a.localhost': 'own', b'localhost': 'default'}
    for site in sites.values():
        assert {host: site.find(host, b'', b'/') for host in wanted} == wanted


def test_the_second_name_has_the_tls_settings_of_the_first():
    plain, secure = served(8000)[0].values()
    assert plain.certificates is None
    assert secure.certificates == {b'': 'fallback', b'shop.test': 'certificate', b'shop.test.localhost': 'certificate'}
    assert secure.verifier(b'shop.test.localhost') == 'verifier'
    assert secure.streams[b'db.test.localhost'] == 'stream'


@pytest.mark.parametrize(
    ('asked', 'redirect', 'on_localhost', 'elsewhere'),
    [
        (
            'shop.test.localhost',
            ('https', 20443),
            'https://shop.test.localhost:8001/',
            'https://shop.test.localhost:20443/',
        ),
        (
            'www.shop.test.localhost',
            ('http', 20080, 'shop.test'),
            'http://shop.test.localhost:8000/',
            'http://shop.test:20080/',
        ),
        ('www.shop.test', ('https', 20443, 'shop.test'), 'https://shop.test:8001/', 'https://shop.test:20443/'),
        ('www.a.localhost', ('http', 20080, 'a.localhost'), 'http://a.localhost:8000/', 'http://a.localhost:20080/'),
    ],
)
def test_a_redirect_from_localhost_stays_there(asked, redirect, on_localhost, elsewhere):
    sites, own = served(8000)
    for site, location in ((sites['127.0.0.1', 8000], on_localhost), (own, elsewhere)):
        request = Request()
        request.authority = f'{asked}:8000'.encode()
        request.origin = site.origin
        assert filters.redirect(308, *redirect)(request).header(b'location') == location.encode()
