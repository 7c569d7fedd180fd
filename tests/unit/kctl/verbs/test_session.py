"""Which kubeconfig a command takes."""

from __future__ import annotations

import json

import pytest

from kctl.verbs.lib.session import Flags, Session


def write_kubeconfig(file, server):
    file.parent.mkdir()
    entries = {
        'current-context': 'a',
        'contexts': [{'name': 'a', 'context': {'cluster': 'a'}}],
        'clusters': [{'name': 'a', 'cluster': {'server': server}}],
    }
    file.write_text(json.dumps(entries))


@pytest.mark.parametrize('is_also_at_home', [True, False])
def test_the_local_kubeconfig_is_named_if_kubectl_would_take_another(tmp_path, monkeypatch, capsys, is_also_at_home):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.delenv('KUBECONFIG', raising=False)
    write_kubeconfig(tmp_path / '.kubeling/kubeconfig', 'https://127.0.0.1:1')
    if is_also_at_home:
        write_kubeconfig(tmp_path / '.kube/config', 'https://127.0.0.1:2')
    assert Session(Flags()).config.servers == ('https://127.0.0.1:1',)
    assert ('Using .kubeling/kubeconfig' in capsys.readouterr().err) == is_also_at_home
