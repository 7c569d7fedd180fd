"""`kctl agent`: where it has its join token from, and which flags its node gets."""

from pathlib import Path

import pytest

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kctl.verbs.agent import join_token
from kubeling.cluster.machines.lone_node import dns_flags


def test_a_join_token_comes_from_a_flag_or_from_a_file_and_never_from_both(tmp_path: Path) -> None:
    env = Env.real()
    file = tmp_path / 'token'
    file.write_text('abcdef.0123456789abcdef\n')
    assert join_token('', file, env) == 'abcdef.0123456789abcdef'
    assert (join_token('x', None, env), join_token('', None, env)) == ('x', '')
    with pytest.raises(CommandError, match='exclude each other'):
        join_token('x', file, env)
    with pytest.raises(CommandError, match=r'--token-file: .*No such file'):
        join_token('', tmp_path / 'none', env)


def test_an_agent_with_a_cluster_dns_address_runs_a_name_server() -> None:
    assert dns_flags('', '127.160.0.1') == {}
    assert dns_flags('127.96.0.10', '127.160.0.1') == {'cluster-dns': '127.96.0.10', 'dns-listen': '127.160.0.1:10053'}
