"""Connecting to a server with exec plugins and through proxies."""

import json
import stat
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml

from kclient.errors import ConfigError
from kclient.kubeconfig import load
from kcore.env import Env

V1 = 'client.authentication.k8s.io/v1'


class Clock:
    def __init__(self) -> None:
        self.now = datetime(2030, 1, 1, tzinfo=UTC)

    def wall(self) -> datetime:
        return self.now

    def monotonic(self) -> float:
        return 0.0


def plugged(folder: Path, program: str, **more: object) -> Path:
    """A kubeconfig whose user's credentials come from a shell script beside it."""
    script = folder / 'plugin'
    script.write_text(f'#!/bin/sh\n{program}\n')
    script.chmod(stat.S_IRWXU)
    path = folder / 'config'
    path.write_text(
        yaml.safe_dump(
            {
                'current-context': 'c',
                'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
                'clusters': [{'name': 'c', 'cluster': {'server': 'https://a', 'tls-server-name': 'b'}}],
                'users': [{'name': 'u', 'user': {'exec': {'apiVersion': V1, 'command': './plugin', **more}}}],
            }
        )
    )
    return path


def answer(**status: str) -> str:
    return f"echo '{json.dumps({'kind': 'ExecCredential', 'apiVersion': V1, 'status': status})}'"


def test_an_exec_plugin_gives_a_token_and_runs_again_when_it_expires(tmp_path):
    clock = Clock()
    env = replace(Env.real(), clock=clock)
    count = 'echo x >> runs; n=$(wc -l < runs); ' + answer(token='t$n', expirationTimestamp='2030-01-01T01:00:00Z')
    found = load(plugged(tmp_path, f'cd {tmp_path}; ' + count.replace('$n', "'$n'")), env)
    assert found.token == 't1'
    assert found.current(env) is found
    clock.now += timedelta(hours=2)
    assert found.current(env).token == 't2'


def test_an_exec_plugin_gets_the_cluster_info_its_arguments_and_its_variables(tmp_path):
    program = f'echo "$KUBERNETES_EXEC_INFO" > {tmp_path}/heard; {answer(token="x")}'
    script = program.replace('"x"', '"\'$MINE$1\'"')
    path = plugged(tmp_path, script, provideClusterInfo=True, args=['b'], env=[{'name': 'MINE', 'value': 'a'}])
    assert load(path, Env.real()).token == 'ab'
    spec = json.loads((tmp_path / 'heard').read_text())['spec']
    assert spec == {'interactive': False, 'cluster': {'server': 'https://a', 'tls-server-name': 'b'}}


@pytest.mark.parametrize(
    ('program', 'text'),
    [('exit 3', 'exit code 3'), ('echo hi', 'ExecCredential'), (answer(), 'neither a token nor a certificate')],
)
def test_an_exec_plugin_that_returns_no_credentials_is_named_in_the_error(tmp_path, program, text):
    with pytest.raises(ConfigError, match=f'plugin.*{text}'):
        load(plugged(tmp_path, program), Env.real())


def test_a_missing_exec_plugin_is_reported_with_its_install_hint(tmp_path):
    path = plugged(tmp_path, 'true', command='no-such-program-here', installHint='get it there')
    with pytest.raises(ConfigError, match=r'(?s)no-such-program-here.*get it there'):
        load(path, Env.real())
