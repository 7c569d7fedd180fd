"""The fields of a kubeconfig's cluster, the flags that override them, and files of the wrong shape."""

import json
from pathlib import Path

import pytest

from kclient.errors import ConfigError
from kclient.kubeconfig import load
from kclient.servers import EXTENSION, extensions
from kcore.env import Env

TWO_SERVERS = extensions(['https://a', 'https://b'])


def loaded(cluster=(), flags=(), **sections):
    document = {
        'current-context': 'c',
        'contexts': [{'name': 'c', 'context': {'cluster': 'one'}}],
        'clusters': [{'name': 'one', 'cluster': {'server': 'https://a', **dict(cluster)}}],
    }
    env = Env.sim(1)
    env.disk.replace(Path('/config'), json.dumps(document | sections).encode())
    return load(Path('/config'), env, overrides={'cluster': dict(flags)})


@pytest.mark.parametrize(
    ('field', 'value', 'attribute', 'default'),
    [
        ('tls-server-name', 'inner.example', 'server_name', ''),
        ('proxy-url', 'http://proxy.example', 'proxy', ''),
        ('insecure-skip-tls-verify', True, 'insecure', False),
    ],
)
def test_a_clusters_optional_field_is_read_or_has_its_default(field, value, attribute, default):
    assert getattr(loaded({field: value}), attribute) == value
    assert getattr(loaded(), attribute) == default


@pytest.mark.parametrize(
    ('cluster', 'flags', 'servers', 'server_name'),
    [
        ({'extensions': TWO_SERVERS, 'tls-server-name': 'n'}, {}, ('https://a', 'https://b'), 'n'),
        ({'extensions': TWO_SERVERS, 'tls-server-name': 'n'}, {'server': 'https://z'}, ('https://z',), ''),
        ({}, {'server': 'https://z', 'tls-server-name': 'm'}, ('https://z',), 'm'),
        ({}, {'server': 'z:80'}, ('http://z:80',), ''),
        ({'certificate-authority-data': 'Q0E='}, {'server': 'z:443'}, ('https://z:443',), ''),
        ({}, {'server': 'z:443', 'insecure-skip-tls-verify': True}, ('https://z:443',), ''),
    ],
)
def test_the_flag_for_the_server_replaces_all_servers_and_their_name_and_gets_tls_if_any_is_configured(
    cluster, flags, servers, server_name
):
    found = loaded(cluster, flags)
    assert (found.servers, found.server_name) == (servers, server_name)


@pytest.mark.parametrize(
    'foreign', ['text', None, {'name': 'other', 'extension': {'servers': ['https://z']}}], ids=['text', 'null', 'other']
)
def test_the_extensions_of_other_programs_are_passed_over(foreign):
    assert loaded({'extensions': [foreign]}).servers == ('https://a',)
    assert loaded({'extensions': [foreign, *TWO_SERVERS]}).servers == ('https://a', 'https://b')


def test_our_extension_may_be_empty():
    assert loaded({'extensions': [{'name': EXTENSION}]}).servers == ('https://a',)


@pytest.mark.parametrize(
    ('sections', 'complaint'),
    [
        ({'users': {'name': 'me'}}, 'users must be a list'),
        ({'users': [{'name': 'me', 'user': 'text'}]}, r'users\[\].user must be a mapping'),
        ({'users': [{'name': 'me'}, {'name': 'me'}]}, "the name 'me' occurs twice"),
    ],
)
def test_a_section_of_the_wrong_shape_is_refused_even_if_the_context_does_not_use_it(sections, complaint):
    with pytest.raises(ConfigError, match=f'^/config: .*{complaint}'):
        loaded(**sections)
