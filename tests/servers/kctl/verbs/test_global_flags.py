"""kubectl's global flags that choose the server and the credentials. The table's rows cannot, for lack of TLS."""

import socket

import pytest

from kclient.kubeconfig import load
from kcore.env import Env

USER = ('auth', 'whoami', '-o', 'jsonpath={.status.userInfo.username}')


@pytest.fixture
def bare(kctl, server, monkeypatch, tmp_path):
    """The server's URL, and a token. Afterwards there is no kubeconfig, and the CA is in the working directory."""
    kctl('create', 'serviceaccount', 'robot')
    token = kctl('create', 'token', 'robot').out
    monkeypatch.setenv('KUBECONFIG', str(tmp_path / 'none'))
    monkeypatch.chdir(server.parent)
    return load(server, Env.real()).servers[0], token


def test_flags_alone_reach_a_server_without_a_kubeconfig(kctl, bare):
    url, token = bare
    robot = 'system:serviceaccount:default:robot'
    assert kctl(f'--server={url}', '--certificate-authority=ca.crt', '--token', token, *USER).out == robot
    assert kctl(*USER, '-s', url.removeprefix('https://'), '--insecure-skip-tls-verify', '--token', token).out == robot
    pair = ('--client-certificate=admin.crt', '--client-key=admin.key')
    assert kctl(*USER, '-s', url, '--certificate-authority=ca.crt', *pair).out == 'kubernetes-admin'


@pytest.mark.parametrize(
    'flags',
    [(), ('--insecure-skip-tls-verify=false',), ('--certificate-authority=ca.crt', '--tls-server-name=other.test')],
)
def test_a_server_that_cannot_be_verified_gets_no_request(kctl, bare, flags):
    url, token = bare
    done = kctl(*USER, '-s', url, '--token', token, *flags)
    assert done.code == 1
    assert done.err.startswith('Unable to connect to the server: tls: failed to verify certificate: ')


def test_the_servers_of_the_kubeconfig_are_no_substitutes_for_the_flags(kctl):
    done = kctl('get', 'namespaces', '--server=https://127.0.0.1:1')
    assert (done.code, '127.0.0.1:1 was refused' in done.err) == (1, True)


def test_a_verb_of_our_own_refuses_a_flag_that_it_would_ignore(kctl):
    for line in ('--server=https://127.0.0.1:1 cluster delete', 'volume ls --cluster=other'):
        done = kctl(*line.split())
        assert (done.code, 'unknown flag' in done.err) == (1, True)


def test_the_request_timeout_ends_the_wait_for_a_silent_server_and_a_watch(kctl):
    with socket.create_server(('127.0.0.1', 0)) as silent:
        done = kctl('get', 'pods', '-s', f'http://127.0.0.1:{silent.getsockname()[1]}', '--request-timeout=50ms')
    assert (done.code, 'timed out' in done.err) == (1, True)
    done = kctl('get', 'namespace', 'default', '--watch', '-o', 'name', '--request-timeout=1s')
    assert (done.code, done.out) == (0, 'namespace/default\n')


def test_a_high_log_level_prints_each_request(kctl):
    assert kctl('get', 'namespace', 'default', '-v=6').err.endswith('/api/v1/namespaces/default 200 OK\n')
    assert '--request-timeout' in kctl('options').out
