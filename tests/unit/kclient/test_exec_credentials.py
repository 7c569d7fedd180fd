"""Which output of an exec plugin is a credential. Source: Kubernetes' "client-go credential plugins"."""

import json
from pathlib import Path
from subprocess import CompletedProcess
from unittest.mock import Mock, patch

import pytest

from kclient.errors import ConfigError
from kclient.execplugin import Credential, ask
from kclient.kubeconfig import ClientConfig, Origin
from kclient.kubefile import Entry, KubeFiles
from kcore.env import Env
from tests.support.kapi.cached import StoppedClock

V1 = 'client.authentication.k8s.io/v1'


def credential(**fields):
    """The credential from a plugin of v1 that prints these fields."""
    output = json.dumps({'apiVersion': V1, 'kind': 'ExecCredential', 'status': {'token': 't'}} | fields).encode()
    user = Entry('u', {'exec': {'apiVersion': V1, 'command': 'plugin'}}, Path('config'))
    with patch('subprocess.run', return_value=CompletedProcess((), 0, output)):
        return ask(KubeFiles((), Env.real(), missing_ok=True), user, Entry('c', {}, user.file))


@pytest.mark.parametrize(
    ('status', 'expected'),
    [
        ({'token': 't'}, Credential(token='t')),
        ({'clientCertificateData': 'c', 'clientKeyData': 'k'}, Credential(certificate=b'c', key=b'k')),
    ],
)
def test_a_plugin_gives_a_token_or_a_certificate_with_its_key(status, expected):
    assert credential(status=status) == expected


@pytest.mark.parametrize(
    ('fields', 'complaint'),
    [
        ({'kind': 'Status'}, 'did not answer with an ExecCredential'),
        ({'apiVersion': f'{V1}beta1'}, 'did not answer with an ExecCredential'),
        ({'status': {'clientCertificateData': 'c'}}, 'neither a token nor a certificate with its key'),
        ({'status': {'clientKeyData': 'k'}}, 'neither a token nor a certificate with its key'),
    ],
)
def test_another_kind_another_version_and_half_a_key_pair_are_refused(fields, complaint):
    with pytest.raises(ConfigError, match=complaint):
        credential(**fields)


@pytest.mark.parametrize(
    ('first_ends_s', 'was_refused', 'second_ends_s', 'tokens'),
    [
        (None, False, None, ['1', '1', '1']),
        (100, False, None, ['1', '1', '2']),
        (0, False, None, ['2', '2', '2']),
        (0, False, 100, ['2', '2', '3']),
        (None, True, 100, ['2', '2', '3']),
        (100, True, 200, ['2', '2', '2']),
    ],
)
def test_a_plugin_runs_again_after_a_refusal_or_when_its_latest_credential_ends(
    first_ends_s, was_refused, second_ends_s, tokens
):
    def end(seconds):
        return None if seconds is None else clock.after(seconds)

    env = Env.real()
    clock = StoppedClock(env)
    plugin = Mock(side_effect=[Credential('2', ends=end(second_ends_s)), Credential('3'), Credential('4')])
    origin = Origin(Path('config'), (), lambda: None, end(first_ends_s), plugin)
    configs = [ClientConfig(('https://server',), token='1', origin=origin).renewed(env, was_refused=was_refused)]
    for seconds in (99, 1):
        clock.advance(seconds)
        configs.append(configs[-1].renewed(env))
    assert [config.token for config in configs] == tokens
