"""Which proxy a client chooses, and its configuration inside a pod."""

import pytest

from kclient.errors import ConfigError
from kclient.incluster import in_cluster
from kclient.proxies import proxy_for
from kcore.env import Env


@pytest.mark.parametrize(
    ('server', 'spared', 'proxy'),
    [
        ('https://a.example.org', '', 'http://p:1'),
        ('https://a.example.org', 'example.org', ''),
        ('https://example.org', '.example.org', 'http://p:1'),
        ('https://a.example.org:6443', 'a.example.org:443', 'http://p:1'),
        ('https://10.1.2.3', 'x, 10.0.0.0/8', ''),
        ('https://a', '*', ''),
        ('https://127.0.0.1:6443', '', ''),
        ('http://a', '', ''),
    ],
)
def test_the_environments_proxy_is_used_except_for_no_proxy_hosts(monkeypatch, server, spared, proxy):
    for name in ('HTTPS_PROXY', 'HTTP_PROXY', 'http_proxy', 'NO_PROXY'):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv('https_proxy', 'p:1')
    monkeypatch.setenv('no_proxy', spared)
    assert proxy_for(server) == proxy


def test_the_kubeconfigs_proxy_takes_precedence_and_must_have_a_supported_scheme(monkeypatch):
    monkeypatch.setenv('HTTPS_PROXY', 'http://p:1')
    assert proxy_for('https://127.0.0.1', 'http://mine:2/') == 'http://mine:2'
    assert proxy_for('https://a', 'socks5://p:1') == 'socks5://p:1'
    with pytest.raises(ConfigError, match='proxy-url'):
        proxy_for('https://a', 'socks4://p:1')


def test_a_pod_needs_no_kubeconfig(tmp_path, monkeypatch):
    env = Env.real()
    monkeypatch.setenv('KUBERNETES_SERVICE_HOST', '10.0.0.1')
    monkeypatch.setenv('KUBERNETES_SERVICE_PORT', '443')
    assert in_cluster(env, tmp_path) is None
    for name, text in (('token', 'one'), ('ca.crt', 'CA'), ('namespace', 'shop')):
        (tmp_path / name).write_text(text)
    found = in_cluster(env, tmp_path)
    assert (found.servers, found.token, found.ca_data, found.namespace) == (
        ('https://10.0.0.1:443',),
        'one',
        b'CA',
        'shop',
    )
    (tmp_path / 'token').write_text('two')
    assert found.current(env).token == 'two'
