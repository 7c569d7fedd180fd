"""Which calls go through a proxy."""

import pytest
from yarl import URL

from kcore.env import Env
from kcore.network.proxy_choice import ProxyChoice, addresses_of
from tests.support.proxies import set_proxies

HOSTS = ('lan.test', 'r.lan.test:5000', 'plan.test', '192.0.2.77:5000', '[2001:db8::1]')


async def direct(choice: ProxyChoice, *hosts: str) -> list[str]:
    return [host for host in hosts if not await choice.proxy_for(URL(f'https://{host}'))]


@pytest.mark.parametrize(
    ('entries', 'exempt'),
    [
        ('', []),
        ('x, LAN.test', ['lan.test', 'r.lan.test:5000']),
        ('.lan.test', ['r.lan.test:5000']),
        ('*.lan.test', ['r.lan.test:5000']),
        ('lan.test:443', ['lan.test']),
        ('2.77', []),
        ('192.0.2.0/24,2001:db8::/32', ['192.0.2.77:5000', '[2001:db8::1]']),
        ('192.0.2.77:1,[2001:db8::1]:443', ['[2001:db8::1]']),
        ('x,*', [*HOSTS]),
    ],
)
async def test_no_proxy_exempts_domains_ports_and_networks_as_in_go(monkeypatch, entries, exempt):
    set_proxies(monkeypatch, https_proxy='proxy:3128', no_proxy=entries)
    assert await direct(ProxyChoice(Env.real().clock), *HOSTS) == exempt


@pytest.mark.parametrize(
    ('text', 'proxy'), [('u:p@proxy:1', 'http://u:p@proxy:1'), ('socks5://p', 'socks5://p'), ('proxy:port', '')]
)
async def test_the_variable_in_capitals_comes_first_and_applies_only_to_its_scheme(monkeypatch, text, proxy):
    set_proxies(monkeypatch, https_proxy='http://second')
    monkeypatch.setenv('HTTPS_PROXY', text)
    choice = ProxyChoice(Env.real().clock)
    assert await choice.proxy_for(URL('https://lan.test')) == proxy
    assert await choice.proxy_for(URL('http://lan.test')) == ''


async def test_this_machine_and_the_cluster_need_no_entry_in_no_proxy(monkeypatch):
    names = {'dex.test': ['127.0.1.1'], 'node.test': ['192.0.2.7'], 'lan.test': ['192.0.2.77']}
    set_proxies(monkeypatch, names, https_proxy='proxy:3128')
    near = ['localhost', '127.3.0.9', '[::1]', '0.0.0.0', 'dex.test', '192.0.2.7', 'node.test', 'node-2']
    choice = ProxyChoice(Env.real().clock, lambda host: host in {'192.0.2.7', 'node-2'})
    assert await direct(choice, *near, *HOSTS) == near


async def test_a_name_is_resolved_by_the_machine():
    assert '127.0.0.1' in await addresses_of('localhost')
